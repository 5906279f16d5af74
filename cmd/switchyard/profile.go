package main

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v3"
)

// profiles are saved connection settings: the values of profileFlags and of profileKey, by name.
type profiles struct {
	Current  string                       `yaml:"current,omitempty"`
	Profiles map[string]map[string]string `yaml:"profiles"`

	file string
}

var (
	profileFiles = []string{"ca", "client-cert", "client-key"}
	profileFlags = append([]string{"address", "admin-address", "namespace"}, profileFiles...)
)

const profileKey = "api-key"

// loadProfiles reads the file of profiles, which need not exist.
func (a *app) loadProfiles() (*profiles, error) {
	p := &profiles{file: a.getenv("SWITCHYARD_PROFILES_FILE")}
	if dir, err := os.UserConfigDir(); p.file == "" && err == nil {
		p.file = filepath.Join(dir, "switchyard", "profiles.yaml")
	}
	// Services often have a home directory that is missing or closed to them.
	if info, err := os.Stat(p.file); err == nil {
		if runtime.GOOS != "windows" && info.Mode().Perm()&0o077 != 0 {
			return nil, usagef("other users can access the keys in %s; run: chmod 600 %[1]s", p.file)
		}
		data, err := os.ReadFile(p.file)
		if err = cmp.Or(err, yaml.Unmarshal(data, p)); err != nil {
			return nil, usagef("%s: %w", p.file, err)
		}
	}
	if p.Profiles == nil {
		p.Profiles = map[string]map[string]string{}
	}
	return p, nil
}

func (p *profiles) save() error {
	if p.file == "" {
		return usagef("no home directory found; set SWITCHYARD_PROFILES_FILE")
	}
	data, err := yaml.Marshal(p)
	if err = cmp.Or(err, os.MkdirAll(filepath.Dir(p.file), 0o700)); err != nil {
		return err
	}
	return writeWhole(p.file, string(data), 0o600)
}

func (p *profiles) check(name string) error {
	if _, ok := p.Profiles[name]; !ok {
		return &exitError{code: exitNotFound, err: fmt.Errorf("profile %q not found; see: switchyard profile list", name)}
	}
	return nil
}

// given reports whether a global flag or its environment variable is set.
func (a *app) given(c *cobra.Command, flag string) bool {
	return c.Root().PersistentFlags().Changed(flag) || a.getenv("SWITCHYARD_"+strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))) != ""
}

// applyProfile fills in the settings that neither flags nor the environment give.
func (a *app) applyProfile(c *cobra.Command) error {
	// The key of the current profile must not go to whatever other server is named.
	if a.profile == "" && (a.given(c, "address") || a.given(c, "admin-address")) {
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
	if a.profile = cmp.Or(a.profile, p.Current); a.profile == "" {
		return nil
	}
	saved, flags := p.Profiles[a.profile], c.Root().PersistentFlags()
	// The flag --profile, like every flag, overrides the environment.
	applies := func(name string) bool { return !flags.Changed(name) && (flags.Changed("profile") || !a.given(c, name)) }
	for _, name := range profileFlags {
		if value, ok := saved[name]; ok && applies(name) {
			_ = flags.Lookup(name).Value.Set(value) // They take any string.
		}
	}
	// A key from the environment would override the profile's certificate at the server.
	if applies(profileKey) && (saved[profileKey] != "" || saved["client-cert"] != "") {
		a.apiKey = saved[profileKey]
	}
	return p.check(a.profile)
}

// applyProfileTLS gives --admin-address the TLS settings of the current profile. Unlike its key, they give nothing away to
// another server.
func (a *app) applyProfileTLS() error {
	if !a.profileTLS || a.adminAddress == "" {
		return nil
	}
	p, err := a.loadProfiles()
	if err != nil {
		return err
	}
	saved := p.Profiles[p.Current]
	a.ca = cmp.Or(a.ca, saved["ca"])
	if a.cert == "" && a.key == "" {
		a.cert, a.key = saved["client-cert"], saved["client-key"]
	}
	if strings.HasPrefix(saved["address"], "https://") {
		a.adminAddress = "https://" + strings.TrimPrefix(a.adminAddress, "https://")
	}
	return nil
}

func newProfileCommand(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "profile",
		Short: "Manage saved connection settings",
		Long: `Save addresses and credentials under a name, in a file that only you can read.
Select a profile with --profile, or make it the current one. The current profile
is not used with --address. With --admin-address, only its TLS settings are.`,
		Example: `  SWITCHYARD_API_KEY=$(cat key) switchyard profile set prod --address https://queue.example.com:7480
  switchyard --profile prod queue list`,
		// One profile must not leak into another that is being saved.
		PersistentPreRun: func(*cobra.Command, []string) {},
	}
	asGroup(c)
	change := func(verb, short string, do func(p *profiles, name string) error) {
		c.AddCommand(&cobra.Command{
			Use: verb + " NAME", Short: short, Example: "  switchyard profile " + verb + " prod", Args: exactArgs("NAME"),
			RunE: func(_ *cobra.Command, args []string) error {
				p, err := a.loadProfiles()
				if err != nil {
					return err
				}
				if err := do(p, args[0]); err != nil {
					return err
				}
				return p.save()
			},
		})
	}
	change("set", "Create or replace a profile from the global flags and the environment", func(p *profiles, name string) (err error) {
		if a.apiKey != "" && a.cert != "" {
			fmt.Fprintln(a.stderr, "warning: the profile includes SWITCHYARD_API_KEY, which takes precedence over the certificate")
		}
		p.Profiles[name], err = a.connectionSettings(c)
		return err
	})
	change("use", "Set the current profile", func(p *profiles, name string) error {
		p.Current = name
		return p.check(name)
	})
	change("delete", "Delete a profile", func(p *profiles, name string) error {
		err := p.check(name)
		delete(p.Profiles, name)
		if p.Current == name {
			p.Current = ""
		}
		return err
	})
	c.AddCommand(&cobra.Command{
		Use: "list", Short: "List profiles", Example: "  switchyard profile list", Args: exactArgs(),
		RunE: func(*cobra.Command, []string) error { return a.listProfiles() },
	})
	return c
}

// connectionSettings returns the settings in effect, in a form that works from any directory.
func (a *app) connectionSettings(c *cobra.Command) (_ map[string]string, err error) {
	settings := map[string]string{profileKey: a.apiKey}
	for _, name := range profileFlags {
		settings[name] = c.Root().PersistentFlags().Lookup(name).Value.String()
		if settings[name] != "" && slices.Contains(profileFiles, name) {
			if settings[name], err = filepath.Abs(settings[name]); err != nil {
				return nil, err
			}
		}
	}
	return settings, nil
}

func (a *app) listProfiles() error {
	p, err := a.loadProfiles()
	if err != nil {
		return err
	}
	if a.json() {
		for _, saved := range p.Profiles {
			delete(saved, profileKey)
		}
		return a.printJSON(map[string]any{"current": p.Current, "profiles": p.Profiles})
	}
	t := a.newTable("NAME", "ADDRESS", "NAMESPACE")
	for _, name := range slices.Sorted(maps.Keys(p.Profiles)) {
		saved := p.Profiles[name]
		if name == p.Current {
			name += " (current)"
		}
		t.row(name, saved["address"], saved["namespace"])
	}
	return t.flush()
}
