package main

import (
	"io"
	"io/fs"
	"path/filepath"

	"github.com/goreleaser/nfpm/v2"
	"github.com/goreleaser/nfpm/v2/deb"
	"github.com/goreleaser/nfpm/v2/files"
	"github.com/goreleaser/nfpm/v2/rpm"
)

// packages writes the deb and the rpm.
func (r *release) packages(base string, p platform, program string, completions map[string]string) error {
	for _, format := range []struct {
		name     string
		packager nfpm.Packager
		zsh      string // where its distributions look for completions
	}{
		{"deb", deb.Default, "vendor-completions"},
		{"rpm", rpm.DefaultRPM, "site-functions"},
	} {
		config, err := nfpm.ParseFile("deploy/package/nfpm.yaml")
		if err != nil {
			return err
		}
		info, err := config.Get(format.name)
		if err != nil {
			return err
		}
		info.Version, info.Arch, info.MTime = r.version(), p.arch, r.time
		info.Prerelease = "" // parsing a file without a version has made it "rc0"
		add := func(src, dst string, mode fs.FileMode) {
			info.Contents = append(info.Contents, &files.Content{Source: src, Destination: dst, FileInfo: &files.ContentFileInfo{Mode: mode}})
		}
		add(program, "/usr/bin/switchyard", 0o755)
		add(completions["bash"], "/usr/share/bash-completion/completions/switchyard", 0o644)
		add(completions["zsh"], "/usr/share/zsh/"+format.zsh+"/_switchyard", 0o644)
		add(completions["fish"], "/usr/share/fish/vendor_completions.d/switchyard.fish", 0o644)
		for _, path := range manual() {
			add(path, "/usr/share/doc/switchyard/"+filepath.ToSlash(path), 0o644)
		}
		err = r.write(base+"."+format.name, func(w io.Writer) error { return format.packager.Package(nfpm.WithDefaults(info), w) })
		if err != nil {
			return err
		}
	}
	return nil
}
