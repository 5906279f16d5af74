package shardcmd

import (
	"cmp"
	"strings"

	"github.com/spf13/cobra"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
)

type functionView struct {
	Name           string   `json:"name"`
	RegisteredName string   `json:"registered_name"`
	Kind           string   `json:"kind"`
	Typed          bool     `json:"typed"`
	Args           string   `json:"args,omitempty"`
	Result         string   `json:"result,omitempty"`
	Members        []string `json:"members,omitempty"`
}

func viewFunction(f *v1.StoreFunction) functionView {
	kind := "read"
	if f.Writes == nil {
		kind = "unknown"
	} else if f.GetWrites() {
		kind = "write"
	}
	if f.GetOnSet() {
		kind = "set " + kind
	}
	return functionView{cmp.Or(f.GetTypedName(), f.GetName()), f.GetName(), kind, f.GetTypedName() != "", f.GetArgs(), f.GetResult(), f.GetMembers()}
}

func newShardFunctionsCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "functions",
		Short: "List the functions that can be called",
		Long: `List the built-in functions and those of your program, with the members that
have yours. Typed functions show examples of their arguments and results.

The kind is unknown if the node that answers lacks the function. To call a typed
one by its name, use --address with a node that has it.`,
		Example: "  switchyard shard functions",
		Args:    cli.ExactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			resp, err := a.Cluster().ListFunctions(c.Context(), &v1.ListFunctionsRequest{})
			if err != nil {
				return err
			}
			views := cli.Map(resp.GetFunctions(), viewFunction)
			if a.JSON() {
				return a.PrintJSON(views)
			}
			t := a.NewTable("NAME", "KIND", "ARGUMENTS", "RESULT", "MEMBERS")
			for _, v := range views {
				t.Row(cli.Printable(v.Name, 255), v.Kind, cli.OrDash(cli.Printable(v.Args, 200)), cli.OrDash(cli.Printable(v.Result, 200)),
					cli.OrDash(cli.Printable(strings.Join(v.Members, ", "), 200)))
			}
			return t.Flush()
		},
	}
}
