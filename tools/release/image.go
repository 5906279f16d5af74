package main

import (
	"bytes"
	"encoding/pem"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// imageUser is the user and group of the image, the same as "nonroot" of the distroless images.
const imageUser = 65532

type image struct {
	v1.Image
	platform platform
}

// imageTag is the version in the characters that a tag may have.
func (r *release) imageTag() string { return strings.ReplaceAll(r.version(), "+", "-") }

// image puts the program into an image from scratch.
func (r *release) image(p platform, program string) (image, error) {
	var files bytes.Buffer
	err := r.tar(&files, []entry{
		{name: "data/", mode: 0o700, owner: imageUser},
		{name: "etc/", mode: 0o755},
		{name: "etc/group", mode: 0o644, data: fmt.Appendf(nil, "root:x:0:\nswitchyard:x:%d:\n", imageUser)},
		{name: "etc/passwd", mode: 0o644, data: fmt.Appendf(nil, "root:x:0:0::/:/sbin/nologin\nswitchyard:x:%[1]d:%[1]d::/data:/sbin/nologin\n", imageUser)},
		{name: "etc/ssl/", mode: 0o755},
		{name: "etc/ssl/certs/", mode: 0o755},
		{name: "etc/ssl/certs/ca-certificates.crt", mode: 0o644, data: authorities()},
		{name: "etc/switchyard/", mode: 0o755},
		{name: "etc/switchyard/switchyard.yaml", mode: 0o644, path: "deploy/image/switchyard.yaml"},
		{name: "LICENSE", mode: 0o644, path: "LICENSE"},
		{name: "switchyard", mode: 0o755, path: program},
		{name: "tmp/", mode: 0o1777},
	})
	if err != nil {
		return image{}, err
	}
	layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(files.Bytes())), nil },
		tarball.WithMediaType(types.OCILayer), tarball.WithCompressionLevel(6), tarball.WithCompressedCaching)
	if err != nil {
		return image{}, err
	}
	created := v1.Time{Time: r.time}
	img, err := mutate.ConfigFile(mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON),
		&v1.ConfigFile{OS: p.os, Architecture: p.arch, Created: created, RootFS: v1.RootFS{Type: "layers"}, Config: r.imageConfig()})
	if err != nil {
		return image{}, err
	}
	img, err = mutate.Append(img, mutate.Addendum{Layer: layer, History: v1.History{Created: created, CreatedBy: "make release"}})
	return image{img, p}, err
}

func (r *release) imageConfig() v1.Config {
	return v1.Config{
		Entrypoint:   []string{"/switchyard"},
		Cmd:          []string{"server", "--config", "/etc/switchyard/switchyard.yaml"},
		Env:          []string{"PATH=/usr/local/bin:/usr/bin:/bin:/"}, // for `docker exec NAME switchyard …`
		User:         fmt.Sprintf("%[1]d:%[1]d", imageUser),           // numbers, so that Kubernetes can tell that it is not root
		WorkingDir:   "/data",
		Volumes:      map[string]struct{}{"/data": {}},
		ExposedPorts: map[string]struct{}{"7480/tcp": {}},
		Healthcheck: &v1.HealthConfig{
			Test:     []string{"CMD", "/switchyard", "health"},
			Interval: 10 * time.Second, Timeout: 10 * time.Second, Retries: 3,
			StartPeriod: 5 * time.Minute, // to replay the log
		},
		Labels: map[string]string{
			"org.opencontainers.image.title":       "Switchyard",
			"org.opencontainers.image.description": "A durable task queue",
			"org.opencontainers.image.licenses":    "Apache-2.0",
			"org.opencontainers.image.version":     r.version(),
			"org.opencontainers.image.revision":    r.commit,
		},
	}
}

// authorities returns Mozilla's root certificates. They come from a module, so they do not depend on the builder's machine.
func authorities() []byte {
	var all []byte
	for root := range bundle.Roots() {
		// A PEM file cannot say that an authority is trusted only in part.
		if root.Constraint == nil {
			all = append(all, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate})...)
		}
	}
	return all
}

// dockerArchive writes one image for `docker load`. It has one tag, because the library orders several at random.
func (r *release) dockerArchive(base string, img image) error {
	tag, err := name.NewTag("switchyard:latest")
	if err != nil {
		return err
	}
	return r.write(base+".docker.tar", func(w io.Writer) error { return tarball.Write(tag, img.Image, w) })
}

// ociArchive writes the images of all architectures under one tag, for `skopeo copy --all`.
func (r *release) ociArchive(base string, images []image) error {
	var index v1.ImageIndex = empty.Index
	for _, img := range images {
		index = mutate.AppendManifests(index, mutate.IndexAddendum{Add: img.Image,
			Descriptor: v1.Descriptor{Platform: &v1.Platform{OS: img.platform.os, Architecture: img.platform.arch}}})
	}
	dir := filepath.Join(r.work, "oci")
	l, err := layout.Write(dir, empty.Index)
	if err != nil {
		return err
	}
	if err := l.AppendIndex(index, layout.WithAnnotations(map[string]string{"org.opencontainers.image.ref.name": r.imageTag()})); err != nil {
		return err
	}
	var entries []entry
	err = fs.WalkDir(os.DirFS(dir), ".", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil || path == ".":
		case d.IsDir():
			entries = append(entries, entry{name: path + "/", mode: 0o755})
		default:
			entries = append(entries, entry{name: path, mode: 0o644, path: filepath.Join(dir, path)})
		}
		return err
	})
	if err != nil {
		return err
	}
	return r.write(base+".oci.tar", func(w io.Writer) error { return r.tar(w, entries) })
}
