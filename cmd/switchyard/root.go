package main

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/switchyard-dev/switchyard"
)

// app holds what all commands share: the standard streams and the global flags.
type app struct {
	stdin          io.Reader
	stdout, stderr io.Writer
	getenv         func(string) string

	address      string
	adminAddress string
	namespace    string
	output       string
	timeout      time.Duration

	ca, cert, key string // files for TLS
	apiKey        string
	profile       string
	profileTLS    bool // Only the TLS settings of the current profile apply.

	globals *pflag.FlagSet // to check which global flags were given
}

const defaultTimeout = 15 * time.Second

func newRootCommand(a *app) *cobra.Command {
	root := &cobra.Command{
		Use:   "switchyard",
		Short: "A durable task queue: server, client and worker in one",
		Long: `Switchyard is a durable task queue. This command runs the server, adds tasks,
processes them with any program, and manages queues and clusters.

Exit codes: 0 success; 1 other error; 2 usage error; 3 not found; 4 refused;
5 server unreachable, overloaded or too slow; 6 partial success; 7 storage
failure; 8 failed tasks are waiting for a retry; 130 interrupted.`,
		Example: `  switchyard dev                               start a server, data in ./switchyard-data
  switchyard add thumbnails cat.jpg            add a task
  switchyard work thumbnails -- ./thumbnail.sh run a program per task
  switchyard queue list                        show the queues and their backlogs`,
		SilenceErrors: true,
		SilenceUsage:  true,
	}
	asGroup(root)
	root.SetFlagErrorFunc(flagError)

	a.apiKey = a.getenv("SWITCHYARD_API_KEY") // It has no flag, which other users could see.
	f := root.PersistentFlags()
	a.globals = f
	f.StringVar(&a.address, "address", envOr(a.getenv, "SWITCHYARD_ADDRESS", defaultAddress()), "`HOST:PORT` of the server, or https://HOST:PORT for TLS (env SWITCHYARD_ADDRESS)")
	f.StringVar(&a.adminAddress, "admin-address", a.getenv("SWITCHYARD_ADMIN_ADDRESS"), "`HOST:PORT` for admin commands; by default derived from --address (env SWITCHYARD_ADMIN_ADDRESS)")
	f.StringVar(&a.profile, "profile", a.getenv("SWITCHYARD_PROFILE"), "`NAME` of saved connection settings (env SWITCHYARD_PROFILE)")
	f.StringVar(&a.ca, "ca", a.getenv("SWITCHYARD_CA"), "`FILE` with the CA certificates that verify the server; implies TLS (env SWITCHYARD_CA)")
	f.StringVar(&a.cert, "client-cert", a.getenv("SWITCHYARD_CLIENT_CERT"), "`FILE` with the client certificate (env SWITCHYARD_CLIENT_CERT)")
	f.StringVar(&a.key, "client-key", a.getenv("SWITCHYARD_CLIENT_KEY"), "`FILE` with the private key of --client-cert (env SWITCHYARD_CLIENT_KEY)")
	f.StringVarP(&a.namespace, "namespace", "n", envOr(a.getenv, "SWITCHYARD_NAMESPACE", switchyard.DefaultNamespace), "namespace of the queue (env SWITCHYARD_NAMESPACE)")
	f.VarP(newChoice(&a.output, "table", "json"), "output", "o", "output `FORMAT`: table or json")
	f.DurationVar(&a.timeout, "timeout", defaultTimeout, "timeout for each request")

	root.PersistentPreRunE = func(c *cobra.Command, _ []string) error {
		if a.timeout <= 0 {
			return usagef("--timeout must be greater than 0, not %v", a.timeout)
		}
		return a.applyProfile(c)
	}

	root.AddGroup(
		&cobra.Group{ID: "server", Title: "Servers:"},
		&cobra.Group{ID: "tasks", Title: "Tasks:"},
		&cobra.Group{ID: "manage", Title: "Queues:"},
		&cobra.Group{ID: "cluster", Title: "Clusters:"},
	)
	for group, cmds := range map[string][]*cobra.Command{
		"server":  {newDevCommand(a), newServerCommand(a), newInfoCommand(a), newReloadCommand(a), newCheckCommand(a), newRecoverCommand(a), newCertCommand(a), newAccessCommand(a)},
		"tasks":   {newAddCommand(a), newWorkCommand(a), newCallCommand(a), newTaskCommand(a), newOperationCommand(a), newScheduleCommand(a)},
		"manage":  {newQueueCommand(a), newTopCommand(a), newExplainCommand(a), newNamespaceCommand(a), newBenchCommand(a), newSimulateCommand(a)},
		"cluster": {newClusterCommand(a), newShardCommand(a)},
	} {
		for _, c := range cmds {
			c.GroupID = group
			root.AddCommand(c)
		}
	}
	root.AddCommand(newVersionCommand(a), newProfileCommand(a), newGuardCommand(a))
	a.addCompletion(root)
	return root
}

// json reports whether -o json was given.
func (a *app) json() bool { return a.output == "json" }

func envOr(getenv func(string) string, name, fallback string) string {
	if v := getenv(name); v != "" {
		return v
	}
	return fallback
}

// asGroup makes a command that has only subcommands: without arguments it shows
// its help, and an unknown subcommand is an error that suggests the nearest.
func asGroup(c *cobra.Command) {
	c.Args = cobra.ArbitraryArgs
	// The flags of a misspelt subcommand must not hide the real mistake.
	c.FParseErrWhitelist.UnknownFlags = true
	c.RunE = func(c *cobra.Command, args []string) error {
		if len(args) == 0 {
			return c.Help()
		}
		text := fmt.Sprintf("unknown command %q for %q", args[0], c.CommandPath())
		var names []string
		for _, sub := range c.Commands() {
			if sub.IsAvailableCommand() {
				names = append(names, sub.Name())
			}
		}
		if near := nearest(args[0], names); near != "" {
			return usagef("%s; did you mean %q?", text, near)
		}
		return usageOf(c, errors.New(text))
	}
}

// flagError describes a flag error and suggests the nearest flag.
func flagError(c *cobra.Command, err error) error {
	var invalid *pflag.InvalidValueError
	if errors.As(err, &invalid) {
		return usageOf(c, errors.New(valueError(invalid)))
	}
	var missing *pflag.NotExistError
	if !errors.As(err, &missing) || missing.GetSpecifiedShortnames() != "" {
		return usageOf(c, err)
	}
	var names []string
	add := func(f *pflag.Flag) {
		if !f.Hidden {
			names = append(names, f.Name)
		}
	}
	c.Flags().VisitAll(add)
	c.InheritedFlags().VisitAll(add)
	text := fmt.Sprintf("unknown flag --%s", missing.GetSpecifiedName())
	if near := nearest(missing.GetSpecifiedName(), names); near != "" {
		return usagef("%s; did you mean --%s?", text, near)
	}
	return usageOf(c, errors.New(text))
}

// valueError describes the values that a flag accepts.
func valueError(err *pflag.InvalidValueError) string {
	f := err.GetFlag()
	must := ""
	switch f.Value.Type() {
	case "int", "int32", "int64", "uint", "uint32", "uint64":
		must = "a whole number"
	case "float64":
		must = "a number"
	case "duration":
		must = "a duration such as 30s or 1h30m"
	case "bool":
		must = "true or false"
	default: // custom values have their own messages
		return fmt.Sprintf("--%s %q: %v", f.Name, err.GetValue(), errors.Unwrap(err))
	}
	if errors.Is(err, strconv.ErrRange) {
		return fmt.Sprintf("--%s %s is out of range", f.Name, err.GetValue())
	}
	return fmt.Sprintf("--%s must be %s, not %q", f.Name, must, err.GetValue())
}

// nearest returns the closest match for a mistyped name, or "".
func nearest(s string, names []string) string {
	slices.Sort(names)
	best, bestDistance := "", 1+max(1, len(s)/3)
	for _, n := range names {
		if len(s) >= 2 && strings.HasPrefix(n, s) {
			return n
		}
		if d := editDistance(s, n); d < bestDistance {
			best, bestDistance = n, d
		}
	}
	return best
}

// editDistance counts insertions, deletions, replacements and swaps of
// neighbours that turn a into b.
func editDistance(a, b string) int {
	rows := make([][]int, len(a)+1)
	for i := range rows {
		rows[i] = make([]int, len(b)+1)
		rows[i][0] = i
	}
	for j := range rows[0] {
		rows[0][j] = j
	}
	for i := 1; i <= len(a); i++ {
		for j := 1; j <= len(b); j++ {
			cost := 1
			if a[i-1] == b[j-1] {
				cost = 0
			}
			d := min(rows[i-1][j]+1, rows[i][j-1]+1, rows[i-1][j-1]+cost)
			if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
				d = min(d, rows[i-2][j-2]+1)
			}
			rows[i][j] = d
		}
	}
	return rows[len(a)][len(b)]
}

// exactArgs requires exactly the named arguments.
func exactArgs(names ...string) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		if len(args) < len(names) {
			return usageOf(c, fmt.Errorf("missing argument %s", names[len(args)]))
		}
		if len(args) > len(names) {
			return usageOf(c, fmt.Errorf("unexpected argument %q", args[len(names)]))
		}
		return nil
	}
}

// choice is a flag that takes one of a few words.
type choice struct {
	value   *string
	allowed []string
}

// newChoice returns a choice whose default is the first word.
func newChoice(value *string, allowed ...string) *choice {
	*value = allowed[0]
	return &choice{value: value, allowed: allowed}
}

func (c *choice) String() string {
	if c.value == nil {
		return ""
	}
	return *c.value
}

func (c *choice) Set(s string) error {
	if !slices.Contains(c.allowed, s) {
		return fmt.Errorf("must be %s", strings.Join(c.allowed, " or "))
	}
	*c.value = s
	return nil
}

func (c *choice) Type() string { return "string" }
