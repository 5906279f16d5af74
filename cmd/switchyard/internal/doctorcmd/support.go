package doctorcmd

import (
	"archive/tar"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"runtime"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/redact"
	"github.com/switchyard-dev/switchyard/internal/base/version"
)

// checkNew fails early for a support file that could not be created.
func checkNew(path string) error {
	if _, err := os.Lstat(path); err == nil {
		return cli.Exitf(cli.ExitRefused, "%s already exists; choose another --support-file", path)
	}
	return nil
}

// writeSupportFile writes the archive. Its content comes only from calls that need the operate right, none of which
// returns a task, a log line or a credential.
func writeSupportFile(ctx context.Context, a *cli.App, path string, e *examination, v reportView) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if err := errors.Join(writeArchive(ctx, a, f, e, v), f.Close()); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return nil
}

func writeArchive(ctx context.Context, a *cli.App, to io.Writer, e *examination, v reportView) error {
	zipped := gzip.NewWriter(to)
	files := archive{w: tar.NewWriter(zipped), now: time.Now()}
	files.add("findings.txt", []byte(v.text()), nil)
	files.addJSON("findings.json", v)
	files.add("command.txt", fmt.Appendf(nil, "switchyard %s %s %s/%s\n", version.String(), runtime.Version(), runtime.GOOS, runtime.GOARCH), nil)
	files.addProto("cluster.json", e.cluster)
	files.addProto("store.json", e.store)
	files.addProto("rebalancing.json", e.rebalancing)
	for i, m := range e.facts.Members {
		dir := "node-" + url.PathEscape(m.Name) + "/"
		if m.Node != nil {
			files.addJSON(dir+"node.json", m.Node)
			metrics, err := a.GetPage(ctx, e.endpoints[i], "/metrics")
			files.add(dir+"metrics.txt", metrics, err)
		}
	}
	return errors.Join(files.err, files.w.Close(), zipped.Close())
}

// archive keeps its first error.
type archive struct {
	w   *tar.Writer
	now time.Time
	err error
}

// add writes a file, or why it is missing.
func (a *archive) add(name string, data []byte, missing error) {
	if missing != nil {
		name, data = name+".error", []byte(missing.Error()+"\n")
	}
	// People paste keys into the wrong field, such as the name of a queue.
	content := redact.String(string(data))
	if a.err == nil {
		a.err = a.w.WriteHeader(&tar.Header{Name: "switchyard-support/" + name, Mode: 0o644, Size: int64(len(content)), ModTime: a.now})
	}
	if a.err == nil {
		_, a.err = io.WriteString(a.w, content)
	}
}

func (a *archive) addJSON(name string, v any) {
	data, err := json.MarshalIndent(v, "", "  ")
	a.add(name, data, err)
}

func (a *archive) addProto(name string, m proto.Message) {
	if m.ProtoReflect().IsValid() {
		data, err := protojson.MarshalOptions{Multiline: true, UseProtoNames: true}.Marshal(m)
		a.add(name, data, err)
	}
}
