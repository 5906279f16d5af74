package clustercmd

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/accesscmd"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/certs"
	"github.com/switchyard-dev/switchyard/internal/base/textfile"
	"github.com/switchyard-dev/switchyard/server"
)

// layoutFile is the name of the saved layout.
const layoutFile = "cluster.json"

// successorFile has the path of the last directory that `cluster reinit` has made from this one.
const successorFile = "replaced-by.txt"

// files are contents by their relative paths.
type files map[string][]byte

// openLayout reads what `cluster init` has left in a directory.
func openLayout(dir string, warnings io.Writer) (l *layout, ca *certs.Authority, err error) {
	l = new(layout)
	if l.dir, err = filepath.Abs(dir); err != nil {
		return nil, nil, err
	}
	path := filepath.Join(dir, layoutFile)
	text, err := textfile.Read(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil, cli.Exitf(cli.ExitNotFound, "%s does not exist; set --dir to the directory from cluster init, or use: switchyard cert node", path)
	}
	if err == nil {
		err = l.parse(text)
	}
	if err != nil {
		return nil, nil, cli.Usagef("%s: %w", path, err)
	}
	successorPath := filepath.Join(dir, successorFile)
	if successor, err := textfile.Read(successorPath); err == nil {
		fmt.Fprintf(warnings, "warning: cluster reinit has made %s to replace this cluster; pass that as --dir, or delete %s if this cluster is still in use\n",
			cli.Printable(strings.TrimSpace(successor), cli.Unlimited), successorPath)
	}
	l.followURLs()
	ca, err = certs.OpenAuthority(filepath.Join(dir, accesscmd.CAFile), filepath.Join(dir, accesscmd.CAKeyFile))
	return l, ca, err
}

func (l *layout) parse(text string) error {
	if err := json.Unmarshal([]byte(text), l); err != nil {
		return err
	}
	if l.ID == "" || l.Secret == "" || len(l.Nodes) == 0 || (l.Postgres != nil && l.Postgres.URLs[firstSet] == "") {
		return errors.New("it does not describe a cluster")
	}
	for _, n := range l.Nodes {
		if !validHost(n.Host) || !validHost(n.Name) { // Both become names of files.
			return fmt.Errorf("node %q at %q is invalid", n.Name, n.Host)
		}
	}
	return nil
}

func (l *layout) encode() []byte {
	text, _ := json.MarshalIndent(l, "", "  ") // It has only strings and numbers.
	return append(text, '\n')
}

// certificate returns a new certificate for a node, with its key.
func (l *layout) certificate(ca *certs.Authority, n node, days int) (files, error) {
	made, err := ca.Issue(certs.Request{
		Name: n.Name, Hosts: l.certHosts(n), URI: certs.NodeURI(server.DefaultConfig().Roles...), Valid: time.Duration(days) * accesscmd.Day,
	}, time.Now())
	return files{certFile: made.Cert, keyFile: made.Key}, err
}

// nodeFiles returns all that a new node needs. That never includes the CA's key.
func (l *layout) nodeFiles(ca *certs.Authority, n node) (files, error) {
	own, err := l.certificate(ca, n, accesscmd.CertDays)
	if err != nil {
		return nil, err
	}
	if own[configFile], err = yaml.Marshal(l.config(n)); err != nil {
		return nil, err
	}
	own[accesscmd.CAFile] = l.trusted(ca)
	if l.Postgres != nil {
		own[postgresURLFile] = []byte(l.Postgres.url(n.ReplicaSet) + "\n")
	}
	if l.RootKey != "" {
		own[rootKeyFile] = l.rootKeys()
	}
	if l.Package && slices.Contains(l.replaced, n.Host) {
		own[spareEnvFile] = l.backupEnv(n)
	} else if l.Package {
		own[backupEnvFile] = l.backupEnv(n)
	}
	return own, nil
}

// allFiles returns the whole directory of a new cluster.
func (l *layout) allFiles(ca *certs.Authority, caKey []byte) (files, error) {
	all, err := l.forEach(l.Nodes, func(n node) (files, error) { return l.nodeFiles(ca, n) })
	if err != nil {
		return nil, err
	}
	all[accesscmd.CAFile], all[accesscmd.CAKeyFile], all[layoutFile] = l.trusted(ca), caKey, l.encode()
	if l.Secure {
		all[rootKeyFile] = []byte(l.RootKey + "\n")
	}
	return all, nil
}

// entry returns the name of the directory or the archive with a node's files.
func (l *layout) entry(n node) string {
	if l.Package {
		return n.Host + ".tar"
	}
	return n.Name
}

// forEach collects the files that makeFiles returns for some nodes, each under its entry.
func (l *layout) forEach(nodes []node, makeFiles func(node) (files, error)) (files, error) {
	all := files{}
	for _, n := range nodes {
		own, err := makeFiles(n)
		if err == nil && l.Package {
			all[l.entry(n)], err = own.archive()
			own = nil
		}
		if err != nil {
			return nil, err
		}
		for name, data := range own {
			all[filepath.Join(l.entry(n), name)] = data
		}
	}
	return all, nil
}

// archive returns a tar file to unpack in packageConfigDir. Unlike a copy of a directory, it carries owners and modes: the
// service can read its files, but not change them. Only systemd reads backup.env.
func (f files) archive() ([]byte, error) {
	var data bytes.Buffer
	w := tar.NewWriter(&data)
	for _, name := range slices.Sorted(maps.Keys(f)) {
		// tar warns of a time in the future, and the node's clock may be a little behind.
		h := &tar.Header{Name: name, Size: int64(len(f[name])), Mode: 0o640, Uname: "root", Gname: packageGroup, ModTime: time.Now().Add(-time.Minute)}
		switch name {
		case backupEnvFile, spareEnvFile:
			h.Mode, h.Gname = 0o600, "root"
		case accesscmd.CAFile, certFile:
			h.Mode = 0o644
		}
		if err := w.WriteHeader(h); err != nil {
			return nil, err
		}
		if _, err := w.Write(f[name]); err != nil {
			return nil, err
		}
	}
	err := w.Close()
	return data.Bytes(), err
}

// create writes the files below dir so that only their owner can read them, and then calls finish. None of them may exist,
// nor any of their directories below dir. If anything fails, it removes what it has created.
func (f files) create(dir string, finish func() error) (err error) {
	var created []string
	defer func() {
		for _, path := range slices.Backward(created) {
			if err != nil {
				os.Remove(path)
			}
		}
		if taken, ok := errors.AsType[*fs.PathError](err); ok && errors.Is(err, fs.ErrExist) {
			err = cli.Exitf(cli.ExitRefused, "%s already exists; nothing was changed", taken.Path)
		}
	}()
	for _, name := range slices.Sorted(maps.Keys(f)) {
		if sub := filepath.Join(dir, filepath.Dir(name)); sub != filepath.Clean(dir) && !slices.Contains(created, sub) {
			if err := os.Mkdir(sub, 0o700); err != nil {
				return err
			}
			created = append(created, sub)
		}
		file, err := os.OpenFile(filepath.Join(dir, name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			return err
		}
		created = append(created, file.Name())
		_, err = file.Write(f[name])
		if err = errors.Join(err, file.Close()); err != nil {
			return err
		}
	}
	return finish()
}

// createDir is like create for a directory that must not exist either.
func (f files) createDir(dir string, finish func() error) error {
	if err := os.MkdirAll(filepath.Dir(dir), 0o700); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); errors.Is(err, fs.ErrExist) {
		return cli.Exitf(cli.ExitRefused, "%s already exists; choose another --dir", dir)
	} else if err != nil {
		return err
	}
	err := f.create(dir, finish)
	if err != nil {
		os.Remove(dir)
	}
	return err
}
