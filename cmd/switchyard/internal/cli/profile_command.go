package cli

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

func NewProfileCommand(a *App) *cobra.Command {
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
	AsGroup(c)
	change := func(verb, short string, do func(p *profiles, name string) error) {
		c.AddCommand(&cobra.Command{
			Use: verb + " NAME", Short: short, Example: "  switchyard profile " + verb + " prod", Args: ExactArgs("NAME"),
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
		if a.APIKey != "" && a.Cert != "" {
			fmt.Fprintln(a.Stderr, "warning: the profile includes SWITCHYARD_API_KEY, which takes precedence over the certificate")
		}
		before := p.Profiles[name]
		if p.Profiles[name], err = a.connectionSettings(c); err != nil {
			return err
		}
		if dropped := droppedSettings(before, p.Profiles[name]); len(dropped) > 0 {
			fmt.Fprintf(a.Stderr, "warning: the profile was replaced, and no longer has its %s; \"profile set-address\" changes only the address\n",
				strings.Join(dropped, ", "))
		}
		return nil
	})
	c.AddCommand(newProfileSetAddressCommand(a))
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
		Use: "list", Short: "List profiles", Example: "  switchyard profile list", Args: ExactArgs(),
		RunE: func(*cobra.Command, []string) error { return a.listProfiles() },
	})
	return c
}

func newProfileSetAddressCommand(a *App) *cobra.Command {
	return &cobra.Command{
		Use:   "set-address NAME ADDRESS",
		Short: "Change the address of a profile, and keep its other settings",
		Long: `Change the address of a profile, for example after a node was replaced. The
profile keeps its credentials, which then go to the new address. If it had an
address with https://, it goes on using TLS.`,
		Example: "  switchyard profile set-address prod 10.0.0.1:7480,10.0.0.2:7480,10.0.0.4:7480",
		Args:    ExactArgs("NAME", "ADDRESS"),
		RunE:    func(_ *cobra.Command, args []string) error { return a.setProfileAddress(args[0], args[1]) },
	}
}

func (a *App) setProfileAddress(name, address string) error {
	if strings.TrimSpace(address) == "" {
		return Usagef("ADDRESS is empty; give HOST:PORT, or several with commas")
	}
	p, err := a.loadProfiles()
	if err != nil {
		return err
	}
	if err := p.check(name); err != nil {
		return err
	}
	saved := map[string]string{}
	maps.Copy(saved, p.Profiles[name])
	if strings.Contains(saved["address"], "https://") && !strings.Contains(address, "https://") {
		address = "https://" + address
	}
	saved["address"] = address
	p.Profiles[name] = saved
	if admin := saved["admin-address"]; admin != "" {
		fmt.Fprintf(a.Stderr, "The profile's admin address is still %s.\n", Printable(admin, Unlimited))
	}
	return p.save()
}

// droppedSettings returns the names of the credentials and certificates that only the first of two profiles has.
func droppedSettings(before, after map[string]string) (dropped []string) {
	hasKey := func(profile map[string]string) bool { return profile[profileKey] != "" || profile[keyFileFlag] != "" }
	if hasKey(before) && !hasKey(after) {
		dropped = append(dropped, profileKey)
	}
	for _, name := range []string{"ca", "client-cert"} {
		if before[name] != "" && after[name] == "" {
			dropped = append(dropped, name)
		}
	}
	return dropped
}

// connectionSettings returns the settings in effect, in a form that works from any directory.
func (a *App) connectionSettings(c *cobra.Command) (_ map[string]string, err error) {
	if err := a.expandFiles(); err != nil {
		return nil, err
	}
	a.preferKeyFile()
	settings := map[string]string{profileKey: a.APIKey}
	for _, name := range profileFlags {
		settings[name] = c.Root().PersistentFlags().Lookup(name).Value.String()
		if settings[name] != "" && slices.Contains(profileFiles, name) {
			if settings[name], err = filepath.Abs(settings[name]); err != nil {
				return nil, err
			}
		}
	}
	if settings[keyFileFlag] == "" {
		delete(settings, keyFileFlag) // Older releases warn of a setting that they do not know.
	}
	return settings, nil
}

func (a *App) listProfiles() error {
	p, err := a.loadProfiles()
	if err != nil {
		return err
	}
	if a.JSON() {
		for _, saved := range p.Profiles {
			delete(saved, profileKey)
		}
		return a.PrintJSON(map[string]any{"current": p.Current, "profiles": p.Profiles})
	}
	t := a.NewTable("NAME", "ADDRESS", "NAMESPACE")
	for _, name := range slices.Sorted(maps.Keys(p.Profiles)) {
		saved := p.Profiles[name]
		if name == p.Current {
			name += " (current)"
		}
		t.Row(name, saved["address"], saved["namespace"])
	}
	return t.Flush()
}
