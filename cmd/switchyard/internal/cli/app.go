package cli

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/base/textfile"
	"github.com/switchyard-dev/switchyard/server"
)

// App holds what all commands share: the standard streams and the global flags.
type App struct {
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	Getenv         func(string) string

	Address      string
	AdminAddress string
	Namespace    string
	output       string
	Timeout      time.Duration

	Cert       string // the file of the client certificate
	ca, key    string
	APIKey     string
	keyFile    string // empty if APIKey is set
	Profile    string
	profileTLS bool // Only the TLS settings of the current profile apply.

	valueKeys    string
	tenantKeys   string
	valueVersion int
	refusePlain  bool
	encodeTexts  bool
	encryption   switchyard.ValueCodec // nil without valueKeys

	globals *pflag.FlagSet // to check which global flags were given

	// These belong to nearestQueue.
	listQueues sync.Once
	queueNames []string

	// These belong to ClockAhead.
	askClock   sync.Once
	clockAhead time.Duration
}

const defaultTimeout = 15 * time.Second

// JSON reports whether -o json was given.
func (a *App) JSON() bool { return a.output == "json" }

// Bind adds the global flags to the root command, and applies them before any command runs.
func (a *App) Bind(root *cobra.Command) {
	root.SetFlagErrorFunc(flagError)
	hideZeroDefaults(root)

	a.APIKey = a.Getenv("SWITCHYARD_API_KEY") // It has no flag, which other users could see.
	f := root.PersistentFlags()
	a.globals = f
	f.StringVar(&a.Address, "address", cmp.Or(a.Getenv("SWITCHYARD_ADDRESS"), server.DefaultListen), "`HOST:PORT` of the server, or https://HOST:PORT for TLS (env SWITCHYARD_ADDRESS)")
	f.StringVar(&a.AdminAddress, "admin-address", a.Getenv("SWITCHYARD_ADMIN_ADDRESS"), "`HOST:PORT` for admin commands; by default derived from --address (env SWITCHYARD_ADMIN_ADDRESS)")
	f.StringVar(&a.Profile, "profile", a.Getenv("SWITCHYARD_PROFILE"), "`NAME` of saved connection settings (env SWITCHYARD_PROFILE)")
	f.StringVar(&a.ca, "ca", a.Getenv("SWITCHYARD_CA"), "`FILE` with the CA certificates that verify the server; implies TLS (env SWITCHYARD_CA)")
	f.StringVar(&a.Cert, "client-cert", a.Getenv("SWITCHYARD_CLIENT_CERT"), "`FILE` with the client certificate (env SWITCHYARD_CLIENT_CERT)")
	f.StringVar(&a.key, "client-key", a.Getenv("SWITCHYARD_CLIENT_KEY"), "`FILE` with the private key of --client-cert (env SWITCHYARD_CLIENT_KEY)")
	f.StringVar(&a.keyFile, keyFileFlag, a.Getenv("SWITCHYARD_API_KEY_FILE"), "`FILE` with the API key or token, reloaded when it changes (env SWITCHYARD_API_KEY_FILE)")
	f.StringVar(&a.valueKeys, "value-keys", a.Getenv("SWITCHYARD_VALUE_KEYS_FILE"), "`FILE` with the keys that encrypt and decrypt payloads and other values (env SWITCHYARD_VALUE_KEYS_FILE)")
	f.StringVar(&a.tenantKeys, "tenant-keys", a.Getenv("SWITCHYARD_TENANT_KEYS_DIR"), "with --value-keys, `DIR` with a key file for each fairness key (env SWITCHYARD_TENANT_KEYS_DIR)")
	f.IntVar(&a.valueVersion, "encryption-version", 0, "with --value-keys, the `VERSION` to write: 1, or 2, which is the default with --tenant-keys")
	f.BoolVar(&a.refusePlain, "refuse-plain-values", false, "with --value-keys, treat values that are not encrypted as invalid")
	f.BoolVar(&a.encodeTexts, "encode-logs-and-errors", false, "with --value-keys, workers also encrypt the logs and the errors of tasks")
	f.StringVarP(&a.Namespace, "namespace", "n", cmp.Or(a.Getenv("SWITCHYARD_NAMESPACE"), switchyard.DefaultNamespace), "namespace of the queue (env SWITCHYARD_NAMESPACE)")
	f.VarP(NewChoice(&a.output, "table", "json"), "output", "o", "output `FORMAT`: table or json")
	f.DurationVar(&a.Timeout, "timeout", defaultTimeout, "timeout for each request")

	root.PersistentPreRunE = func(c *cobra.Command, _ []string) error {
		if a.Timeout <= 0 {
			return Usagef("--timeout must be greater than 0, not %v", a.Timeout)
		}
		a.warnOfTimeout(c.Flags())
		if err := a.applyProfile(c); err != nil {
			return err
		}
		a.preferKeyFile()
		if err := a.expandFiles(); err != nil {
			return err
		}
		return a.loadValueKeys()
	}
}

// warnOfTimeout warns if --timeout is the only timeout given to a command that has others, which are more often meant.
func (a *App) warnOfTimeout(flags *pflag.FlagSet) {
	var others []string
	for _, other := range [][2]string{{"task-timeout", "each attempt"}, {"wait-timeout", "the wait for a result"}} {
		if flags.Changed(other[0]) {
			return
		}
		if flags.Lookup(other[0]) != nil {
			others = append(others, "--"+other[0]+" limits "+other[1])
		}
	}
	if flags.Changed("timeout") && len(others) > 0 {
		fmt.Fprintf(a.Stderr, "warning: --timeout limits only the requests to the server; %s\n", strings.Join(others, ", and "))
	}
}

// expandFiles expands ~ in the names of files that come from the environment.
func (a *App) expandFiles() (err error) {
	for _, file := range []*string{&a.ca, &a.Cert, &a.key, &a.keyFile, &a.valueKeys, &a.tenantKeys} {
		if *file, err = textfile.ExpandHome(*file); err != nil {
			return &ExitError{Code: ExitUsage, Err: err}
		}
	}
	return nil
}

// NamesNamespace reports whether the user has chosen the namespace.
func (a *App) NamesNamespace() bool {
	return a.Namespace != switchyard.DefaultNamespace || a.globals.Changed("namespace") || a.Getenv("SWITCHYARD_NAMESPACE") != ""
}
