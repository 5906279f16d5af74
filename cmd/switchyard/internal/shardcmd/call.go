package shardcmd

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

// argFlags set the arguments of a function.
type argFlags struct {
	hex, file string
	mode      string
	hash      string
	key       string
	number    bool
	bucket    uint32
	limit     int
	reverse   bool
}

var modeNames = []string{"", "rw", "ro", "bro", "re", "bre", "mr", "lr"}

func (f *argFlags) addArgs(c *cobra.Command, modes ...string) {
	fs := c.Flags()
	fs.StringVar(&f.hex, "hex", "", "arguments as `HEX` digits")
	fs.StringVar(&f.file, "file", "", "arguments from this `FILE`; - reads standard input")
	fs.Var(&cli.Choice{Value: &f.mode, Allowed: modes}, "mode", "`MODE` of the call: "+strings.Join(modes, ", "))
	fs.IntVar(&f.limit, "limit", 1000, "kv.scan: maximum number of rows")
	fs.BoolVar(&f.reverse, "reverse", false, "kv.scan: in reverse order")
	_ = c.RegisterFlagCompletionFunc("mode", cobra.FixedCompletions(modes, cobra.ShellCompDirectiveNoFileComp)) // fails only for a flag that is not there
}

// raw returns unencoded arguments, from --hex, --file or the command line.
func (f *argFlags) raw(a *cli.App, c *cobra.Command, texts []string) ([]byte, error) {
	given := 0
	for _, yes := range []bool{c.Flags().Changed("hex"), c.Flags().Changed("file"), len(texts) > 0} {
		if yes {
			given++
		}
	}
	switch {
	case given > 1:
		return nil, cli.UsageOf(c, fmt.Errorf("use only one of ARGS, --hex and --file"))
	case len(texts) > 1:
		return nil, cli.UsageOf(c, fmt.Errorf("ARGS is a single argument; unexpected argument %q", texts[1]))
	case len(texts) == 1:
		return []byte(texts[0]), nil
	case f.hex != "":
		b, err := hex.DecodeString(strings.TrimPrefix(strings.ReplaceAll(f.hex, " ", ""), "0x"))
		if err != nil {
			return nil, cli.UsageOf(c, fmt.Errorf("--hex: %w", err))
		}
		return b, nil
	case f.file == "-":
		return io.ReadAll(a.Stdin)
	case f.file != "":
		b, err := os.ReadFile(f.file)
		if err != nil {
			return nil, cli.Usagef("--file: %w", err)
		}
		return b, nil
	}
	return nil, nil
}

func (f *argFlags) callMode(fallback string) v1.CallMode {
	return v1.CallMode(max(slices.Index(modeNames, cmp.Or(f.mode, fallback)), 0))
}

func newShardCallCommand(a *cli.App) *cobra.Command {
	var f argFlags
	c := &cobra.Command{
		Use:   "call FUNCTION [ARGS]",
		Short: "Call a function on a bucket",
		Long: `Call a registered function on the bucket that --bucket or --key selects, and
print its result. ARGS is text; use --hex or --file for binary arguments.
"shard functions" lists the functions.

A typed function takes and returns JSON. Call it as NAME, or as SCHEMA.NAME or
SCHEMA.NAME.vVERSION if that is ambiguous.

The built-in functions accept and print readable values. Unless you set --bucket
or --key, they use the bucket of KEY:

  kv.get KEY                   kv.put KEY VALUE
  kv.delete KEY                kv.cas KEY [EXPECTED [VALUE]]
  kv.scan [FROM [TO]]          (--limit, --reverse; needs --bucket or --key)

kv.cas writes VALUE if the row's value is EXPECTED; "-" stands for no row.

Modes:

  rw    write on the master (default for kv.put, kv.delete and kv.cas)
  ro    read, preferably from the master (default for all others)
  bro   read, balanced over all members
  re    read, preferably from a replica
  bre   read, balanced over the replicas
  mr    read from the master only
  lr    read data at most 500 ms old, preferably from a replica`,
		Example: `  switchyard shard call kv.put customer-17 '{"name": "Ann"}'
  switchyard shard call kv.get customer-17
  switchyard shard call kv.scan --bucket 1042 --limit 10
  switchyard shard call insert_band --key Roxette --mode rw '{"year": 1986}'`,
		Args: cli.AtLeast("FUNCTION"),
		RunE: func(c *cobra.Command, args []string) error { return callFunction(a, c, &f, args[0], args[1:]) },
	}
	f.addArgs(c, "rw", "ro", "bro", "re", "bre", "mr", "lr")
	fs := c.Flags()
	fs.Uint32Var(&f.bucket, "bucket", 0, "number of the bucket")
	fs.StringVar(&f.key, "key", "", "sharding `KEY` that selects the bucket")
	fs.BoolVar(&f.number, "number", false, "the key is a number")
	fs.Var(cli.NewChoice(&f.hash, "mpcrc32", "strcrc32"), "hash", "hash `FUNCTION` of the key: mpcrc32 or strcrc32")
	return c
}

func callFunction(a *cli.App, c *cobra.Command, f *argFlags, fn string, texts []string) error {
	req := &v1.CallFunctionRequest{Function: fn, Bucket: f.bucket}
	key, hasKey := f.key, c.Flags().Changed("key")
	helper := kvHelpers[fn]
	mode := "ro"
	if helper != nil && !c.Flags().Changed("hex") && !c.Flags().Changed("file") {
		args, rowKey, err := helper.args(f, texts)
		if err != nil {
			return cli.UsageOf(c, err)
		}
		req.Args, mode = args, helper.mode
		if !hasKey && !c.Flags().Changed("bucket") && rowKey != nil {
			key, hasKey = *rowKey, true
		}
	} else {
		args, err := f.raw(a, c, texts)
		if err != nil {
			return err
		}
		req.Args = args
	}
	switch {
	case hasKey && c.Flags().Changed("bucket"):
		return cli.UsageOf(c, fmt.Errorf("use --bucket or --key, not both"))
	case hasKey:
		k, err := shardingKey(c, []string{key}, f.number, f.hash)
		if err != nil {
			return err
		}
		req.Key = k
	case f.bucket == 0:
		return cli.UsageOf(c, fmt.Errorf("select a bucket with --bucket or --key"))
	}
	req.Mode = f.callMode(mode)
	resp, err := a.Cluster().CallFunction(c.Context(), req)
	if err != nil {
		return err
	}
	if helper != nil {
		return printKV(a, helper, resp)
	}
	if a.JSON() {
		v := map[string]any{"bucket": resp.GetBucket(), "replica_set": resp.GetReplicaSet()}
		addBytes(v, "result", resp.GetResult())
		return a.PrintJSON(v)
	}
	return printResult(a, resp.GetResult())
}

// addBytes adds a field to a document: as text if it is valid UTF-8, otherwise as base64.
func addBytes(v map[string]any, name string, b []byte) {
	if utf8.Valid(b) {
		v[name] = string(b)
	} else {
		v[name+"_base64"] = base64.StdEncoding.EncodeToString(b)
	}
}

// printResult prints a result, escaped on a terminal.
func printResult(a *cli.App, b []byte) error {
	if cli.IsTerminal(a.Stdout) {
		b = []byte(cli.Printable(string(b), len(b)+1))
	}
	if len(b) == 0 {
		return nil
	}
	if b[len(b)-1] != '\n' {
		b = append(b, '\n')
	}
	_, err := a.Stdout.Write(b)
	return err
}

func newShardMapCallCommand(a *cli.App) *cobra.Command {
	var f argFlags
	var list string
	c := &cobra.Command{
		Use:   "map-call FUNCTION [ARGS]",
		Short: "Call a function on all buckets or on a list",
		Long: `Call a function on all buckets, or on those of --buckets, and print the results.
It runs once on each bucket, even if buckets move. Write functions need
--mode rw. --timeout applies to the whole command.

Of the built-in functions, only kv.scan [FROM [TO]] accepts readable arguments.`,
		Example: `  switchyard shard map-call kv.scan --limit 10
  switchyard shard map-call count_bands --buckets 1-100`,
		Args: cli.AtLeast("FUNCTION"),
		RunE: func(c *cobra.Command, args []string) error {
			req := &v1.MapFunctionRequest{Function: args[0], Mode: f.callMode("ro")}
			helper := kvHelpers[args[0]]
			var err error
			if helper != nil && !c.Flags().Changed("hex") && !c.Flags().Changed("file") {
				if req.Args, _, err = helper.args(&f, args[1:]); err != nil {
					return cli.UsageOf(c, err)
				}
			} else if req.Args, err = f.raw(a, c, args[1:]); err != nil {
				return err
			}
			if list != "" {
				if req.Buckets, err = parseBuckets(c, list); err != nil {
					return err
				}
			}
			return cli.CallAdmin(c.Context(), a, v1.NewClusterServiceClient, func(ctx context.Context, cc v1.ClusterServiceClient) error {
				return mapFunction(ctx, a, cc, req, helper)
			})
		},
	}
	f.addArgs(c, "rw", "ro")
	c.Flags().StringVar(&list, "buckets", "", "only these `BUCKETS`")
	return c
}

func mapFunction(ctx context.Context, a *cli.App, cc v1.ClusterServiceClient, req *v1.MapFunctionRequest, helper *kvHelper) error {
	stream, err := cc.MapFunction(ctx, req)
	if err != nil {
		return err
	}
	array := &cli.ArrayWriter{Out: a.Stdout}
	failed := []failureView{}
	n := 0
	err = cli.EachOf(stream, func(resp *v1.MapFunctionResponse) error {
		failed = append(failed, cli.Map(resp.GetFailed(), viewFailure)...)
		for _, r := range resp.GetResults() {
			n++
			if err := printMapped(a, array, helper, r.GetBucket(), r.GetResult()); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	if a.JSON() {
		for _, f := range failed {
			if err := array.Add(f); err != nil {
				return err
			}
		}
		if err := array.Close(); err != nil {
			return err
		}
	} else {
		printFailures(a.Stderr, failed)
	}
	fmt.Fprintf(a.Stderr, "Called on %s.\n", text.Plural(n, "bucket"))
	if len(failed) > 0 {
		return cli.Exitf(cli.ExitPartly, "the call failed on %s", text.Plural(len(failed), "bucket"))
	}
	return nil
}

// printMapped prints one bucket's result. Empty results appear only in JSON.
func printMapped(a *cli.App, array *cli.ArrayWriter, helper *kvHelper, bucket uint32, result []byte) error {
	if helper != nil {
		v, lines, err := helper.result(result)
		if err != nil {
			return err
		}
		if a.JSON() {
			v["bucket"] = bucket
			return array.Add(v)
		}
		for _, l := range lines {
			if helper.quiet && l == "" {
				continue
			}
			fmt.Fprintf(a.Stdout, "%d\t%s\n", bucket, l)
		}
		return nil
	}
	if a.JSON() {
		v := map[string]any{"bucket": bucket}
		addBytes(v, "result", result)
		return array.Add(v)
	}
	if len(result) == 0 {
		return nil
	}
	_, err := fmt.Fprintf(a.Stdout, "%d\t%s\n", bucket, cli.Printable(string(result), len(result)+1))
	return err
}
