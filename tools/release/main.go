package main

import (
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

const checksumFile = "SHA256SUMS"

type platform struct{ os, arch string }

func (p platform) String() string { return p.os + "/" + p.arch }

var supported = []platform{{"linux", "amd64"}, {"linux", "arm64"}, {"darwin", "amd64"}, {"darwin", "arm64"}, {"windows", "amd64"}}

func main() {
	root := flag.String("root", "../..", "the repository")
	out := flag.String("out", "dist", "the directory for the results, relative to the repository; an earlier release in it is replaced")
	list := flag.String("platforms", "", "`OS/ARCH` pairs, separated by commas or spaces (default: all)")
	sdks := flag.Bool("sdks", false, "also build the wheels and the npm package, which needs pip and npm")
	flag.Parse()
	if err := run(*root, *out, *list, *sdks); err != nil {
		fmt.Fprintln(os.Stderr, "release:", err)
		os.Exit(1)
	}
}

func run(root, out, list string, sdks bool) error {
	platforms, err := parsePlatforms(list)
	if err != nil {
		return err
	}
	if err := os.Chdir(root); err != nil {
		return err
	}
	source, err := readSource()
	if err != nil {
		return err
	}
	if sdks && !pythonTag.MatchString(source.tag) {
		return fmt.Errorf("a wheel cannot have the version %s; end a pre-release's tag with -alpha.N, -beta.N or -rc.N", source.tag)
	}
	work, err := os.MkdirTemp("", "switchyard-release-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	r := &release{source: source, out: out, work: work}
	if err := r.clear(); err != nil {
		return err
	}
	return r.build(platforms, sdks)
}

func parsePlatforms(list string) ([]platform, error) {
	var platforms []platform
	for _, name := range strings.Fields(strings.ReplaceAll(list, ",", " ")) {
		i := slices.IndexFunc(supported, func(p platform) bool { return p.String() == name })
		if i < 0 {
			return nil, fmt.Errorf("unknown platform %q; choose from %v", name, supported)
		}
		if !slices.Contains(platforms, supported[i]) {
			platforms = append(platforms, supported[i])
		}
	}
	if len(platforms) == 0 {
		return supported, nil
	}
	return platforms, nil
}

// release is one run of the program.
type release struct {
	source
	out, work string
	checksums []string // lines of checksumFile
}

var releaseFile = regexp.MustCompile(`^switchyard(_|-(sdk-)?\d.*\.tgz$)`)

// clear removes an earlier release, and nothing else, so that a pattern such as dist/*.deb names one version.
func (r *release) clear() error {
	if err := os.MkdirAll(r.out, 0o755); err != nil {
		return err
	}
	entries, err := os.ReadDir(r.out)
	for _, e := range entries {
		if e.Name() == checksumFile || (releaseFile.MatchString(e.Name()) && e.Type().IsRegular()) {
			err = errors.Join(err, os.Remove(filepath.Join(r.out, e.Name())))
		}
	}
	return err
}

func (r *release) build(platforms []platform, sdks bool) error {
	completions, err := r.completions()
	if err != nil {
		return err
	}
	var images []image
	for _, p := range platforms {
		program, err := r.compile(p)
		if err != nil {
			return err
		}
		base := fmt.Sprintf("switchyard_%s_%s_%s", r.version(), p.os, p.arch)
		if err := errors.Join(r.archive(base, p, program, completions), r.sbom(base, program)); err != nil {
			return err
		}
		if p.os != "linux" {
			continue
		}
		img, err := r.image(p, program)
		if err != nil {
			return err
		}
		images = append(images, img)
		if err := errors.Join(r.packages(base, p, program, completions), r.dockerArchive(base, img)); err != nil {
			return err
		}
	}
	if len(images) > 0 {
		if err := r.ociArchive("switchyard_"+r.version(), images); err != nil {
			return err
		}
	}
	if err := r.chart(); err != nil {
		return err
	}
	if sdks {
		if err := r.sdks(platforms); err != nil {
			return err
		}
	}
	// Written last, so a release without this file is unfinished.
	return os.WriteFile(filepath.Join(r.out, checksumFile), []byte(strings.Join(r.checksums, "")), 0o644)
}

// write creates one file of the release, and notes its checksum.
func (r *release) write(name string, content func(io.Writer) error) error {
	path := filepath.Join(r.out, name)
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	sum := sha256.New()
	if err := errors.Join(content(io.MultiWriter(f, sum)), f.Close()); err != nil {
		return errors.Join(fmt.Errorf("write %s: %w", path, err), os.Remove(path))
	}
	r.checksums = append(r.checksums, fmt.Sprintf("%x  %s\n", sum.Sum(nil), name))
	fmt.Println(path)
	return nil
}
