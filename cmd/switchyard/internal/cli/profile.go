package cli

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v3"

	"github.com/switchyard-dev/switchyard/internal/base/input"
	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/internal/base/textfile"
	"github.com/switchyard-dev/switchyard/internal/base/yamltext"
)

// profiles are saved connection settings: the values of profileFlags and of profileKey, by name.
type profiles struct {
	Current  string                       `yaml:"current,omitempty"`
	Profiles map[string]map[string]string `yaml:"profiles"`

	file string
}

var (
	profileFiles = []string{"ca", "client-cert", "client-key", keyFileFlag}
	profileFlags = append([]string{"address", "admin-address", "namespace"}, profileFiles...)
)

const profileKey = "api-key"

var errNoHome = Usagef("no home directory found; set SWITCHYARD_PROFILES_FILE")

// loadProfiles reads the file of profiles, which need not exist.
func (a *App) loadProfiles() (*profiles, error) {
	file, err := textfile.ExpandHome(a.Getenv("SWITCHYARD_PROFILES_FILE"))
	if err != nil {
		return nil, Usagef("SWITCHYARD_PROFILES_FILE: %w", err)
	}
	p := &profiles{file: file}
	if dir, err := os.UserConfigDir(); p.file == "" && err == nil {
		p.file = filepath.Join(dir, "switchyard", "profiles.yaml")
	}
	// Services often have a home directory that is missing or closed to them.
	if info, err := os.Stat(p.file); err == nil {
		if runtime.GOOS != "windows" && info.Mode().Perm()&0o077 != 0 {
			return nil, Usagef("other users can access the keys in %s; run: chmod 600 %[1]s", p.file)
		}
		text, err := textfile.Read(p.file)
		if err != nil {
			return nil, Usagef("%w", err)
		}
		if err := p.parse(text, a.Stderr); err != nil {
			return nil, Usagef("%s: %w", p.file, err)
		}
	}
	if p.Profiles == nil {
		p.Profiles = map[string]map[string]string{}
	}
	return p, nil
}

func (p *profiles) parse(text string, warnings io.Writer) error {
	root, err := yamltext.Parse(text)
	if root == nil {
		return err
	}
	// Unknown keys are no error, since another version may have written the file.
	respell := func(mapping *yaml.Node, known ...string) {
		for i := 0; mapping.Kind == yaml.MappingNode && i < len(mapping.Content); i += 2 {
			key := mapping.Content[i]
			switch name, err := input.Choice(key.Value, known...); {
			case key.Tag == "!!merge":
			case err != nil:
				fmt.Fprintf(warnings, "warning: %s: line %d is ignored: its key %v\n", p.file, key.Line, err)
			case name != key.Value:
				fmt.Fprintf(warnings, "warning: %s: line %d: %q is read as %q\n", p.file, key.Line, key.Value, name)
				key.Value = name
			}
		}
	}
	respell(root, "current", "profiles")
	for i := 1; i < len(root.Content); i += 2 {
		if root.Content[i-1].Value == "profiles" {
			for _, profile := range root.Content[i].Content {
				respell(profile, append([]string{profileKey}, profileFlags...)...)
			}
		}
	}
	return root.Decode(p)
}

func (p *profiles) save() error {
	if p.file == "" {
		return errNoHome
	}
	data, err := yaml.Marshal(p)
	if err = cmp.Or(err, os.MkdirAll(filepath.Dir(p.file), 0o700)); err != nil {
		return err
	}
	return WriteWhole(p.file, string(data), 0o600)
}

func (p *profiles) check(name string) error {
	if _, ok := p.Profiles[name]; !ok {
		return Exitf(ExitNotFound, "profile %q not found; see: switchyard profile list", name)
	}
	return nil
}

// AddProfile saves a new profile, and makes it the current one if there is none. It keeps its own copy of the CA's
// certificate, so that the original can be put away.
func (a *App) AddProfile(name, address, apiKey string, ca []byte) (current bool, err error) {
	p, err := a.loadProfiles()
	if err != nil {
		return false, err
	}
	if _, taken := p.Profiles[name]; taken {
		return false, Exitf(ExitRefused, "profile %q already exists; choose another name, or remove it with: switchyard profile delete %s", name, text.ShellWord(name))
	}
	if p.file == "" {
		return false, errNoHome
	}
	sum := sha256.Sum256(ca)
	caFile, err := filepath.Abs(filepath.Join(filepath.Dir(p.file), fmt.Sprintf("ca-%x.pem", sum[:8])))
	if err = cmp.Or(err, os.MkdirAll(filepath.Dir(p.file), 0o700)); err != nil {
		return false, err
	}
	if err := WriteWhole(caFile, string(ca), 0o644); err != nil {
		return false, err
	}
	p.Profiles[name] = map[string]string{"address": address, "ca": caFile, profileKey: apiKey}
	p.Current = cmp.Or(p.Current, name)
	return p.Current == name, p.save()
}

// given reports whether a global flag or its environment variable is set.
func (a *App) given(c *cobra.Command, flag string) bool {
	return c.Root().PersistentFlags().Changed(flag) || a.Getenv("SWITCHYARD_"+strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))) != ""
}

// applyProfile fills in the settings that neither flags nor the environment give.
func (a *App) applyProfile(c *cobra.Command) error {
	// The key of the current profile must not go to whatever other server is named.
	if a.Profile == "" && (a.given(c, "address") || a.given(c, "admin-address")) {
		a.profileTLS = !a.given(c, "address")
		return nil
	}
	if slices.Contains([]string{"dev", "server", cobra.ShellCompRequestCmd}, c.Name()) {
		return nil
	}
	p, err := a.loadProfiles()
	if err != nil {
		return err
	}
	if a.Profile = cmp.Or(a.Profile, p.Current); a.Profile == "" {
		return nil
	}
	saved, flags := p.Profiles[a.Profile], c.Root().PersistentFlags()
	// The flag --profile, like every flag, overrides the environment.
	applies := func(name string) bool { return !flags.Changed(name) && (flags.Changed("profile") || !a.given(c, name)) }
	for _, name := range profileFlags {
		if value, ok := saved[name]; ok && applies(name) {
			if err := flags.Lookup(name).Value.Set(value); err != nil {
				return Usagef("profile %s: %s: %w", a.Profile, name, err)
			}
		}
	}
	// A key from the environment would override the profile's certificate at the server.
	if applies(profileKey) && applies(keyFileFlag) && cmp.Or(saved[profileKey], saved[keyFileFlag], saved["client-cert"]) != "" {
		a.APIKey = saved[profileKey]
		a.keyFile = saved[keyFileFlag]
	}
	return p.check(a.Profile)
}

// applyProfileTLS gives --admin-address the TLS settings of the current profile. Unlike its key, they give nothing away to
// another server.
func (a *App) applyProfileTLS() error {
	if !a.profileTLS || a.AdminAddress == "" {
		return nil
	}
	p, err := a.loadProfiles()
	if err != nil {
		return err
	}
	saved := p.Profiles[p.Current]
	a.ca = cmp.Or(a.ca, saved["ca"])
	if a.Cert == "" && a.key == "" {
		a.Cert, a.key = saved["client-cert"], saved["client-key"]
	}
	if strings.HasPrefix(saved["address"], "https://") {
		a.AdminAddress = "https://" + strings.TrimPrefix(a.AdminAddress, "https://")
	}
	return a.expandFiles()
}

// WriteWhole writes a file atomically.
func WriteWhole(name, text string, mode os.FileMode) error {
	f, err := os.CreateTemp(filepath.Dir(name), ".switchyard-*")
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	if err = errors.Join(err, f.Chmod(mode), f.Close()); err == nil {
		err = os.Rename(f.Name(), name)
	}
	if err != nil {
		os.Remove(f.Name())
	}
	return err
}
