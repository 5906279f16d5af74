package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
)

const module = "github.com/switchyard-dev/switchyard"

// compile builds the static program for a platform, once, and returns its path.
func (r *release) compile(p platform) (string, error) {
	program := filepath.Join(r.work, p.os+"_"+p.arch, "switchyard")
	if p.os == "windows" {
		program += ".exe"
	}
	if _, err := os.Stat(program); err == nil {
		return program, nil
	}
	fmt.Println("== compiling for", p)
	flags := fmt.Sprintf("-s -w -X %[1]s/internal/base/version.stamp=%[2]s -X %[1]s/internal/base/version.commit=%[3]s", module, r.stamp(), r.commit)
	cmd := exec.Command("go", "build", "-trimpath", "-buildvcs=false", "-ldflags", flags, "-o", program, "./cmd/switchyard")
	// The builder's own settings must not decide which processors the program runs on, or which modules are in it.
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOOS="+p.os, "GOARCH="+p.arch, "GOAMD64=v1", "GOARM64=v8.0", "GOWORK=off", "GOFLAGS=-mod=readonly")
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	if err := cmd.Run(); err != nil {
		return "", fmt.Errorf("compile for %s: %w", p, err)
	}
	return program, nil
}

// completions has the program write its completion scripts, and returns their paths by shell.
func (r *release) completions() (map[string]string, error) {
	program, err := r.compile(platform{runtime.GOOS, runtime.GOARCH})
	if err != nil {
		return nil, err
	}
	paths := map[string]string{}
	for shell, name := range map[string]string{"bash": "switchyard.bash", "zsh": "_switchyard", "fish": "switchyard.fish"} {
		cmd := exec.Command(program, "completion", shell)
		cmd.Stderr = os.Stderr
		script, err := cmd.Output()
		if err != nil {
			return nil, fmt.Errorf("write the completion for %s: %w", shell, err)
		}
		paths[shell] = filepath.Join(r.work, name)
		if err := os.WriteFile(paths[shell], script, 0o644); err != nil {
			return nil, err
		}
	}
	return paths, nil
}
