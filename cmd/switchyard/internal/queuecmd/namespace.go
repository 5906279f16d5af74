package queuecmd

import (
	"context"
	"errors"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/fieldmaskpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/access/quota"
	"github.com/switchyard-dev/switchyard/internal/base/input"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

func NewNamespaceCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "namespace",
		Short: "Manage namespaces and their quotas",
		Long: `Manage namespaces and their cluster-wide quotas. You can use a namespace without
creating it, in which case it has no quotas.`,
		Example: `  switchyard namespace create shop --tasks 100000 --adds-per-second 500
  switchyard namespace describe shop`,
	}
	return cli.AsGroup(c, newNamespaceCreateCommand(a), newNamespaceUpdateCommand(a), newNamespaceDescribeCommand(a),
		newNamespaceListCommand(a), newNamespaceDeleteCommand(a))
}

var quotaHelp = [quota.Resources]string{
	quota.Queues:        "at most `N` queues",
	quota.Partitions:    "at most `N` partitions per queue",
	quota.StickyQueues:  "at most `N` sticky queues per queue",
	quota.Schedules:     "at most `N` schedules per queue",
	quota.Tasks:         "at most `N` stored tasks, including dead ones",
	quota.Bytes:         "total `SIZE` of stored tasks, such as 10GiB",
	quota.Adds:          "at most `N` added tasks and calls per second",
	quota.Polls:         "at most `N` polls per second",
	quota.Connections:   "at most `N` connections that add, call or poll",
	quota.InFlightAdds:  "at most `N` concurrent add or call requests",
	quota.InFlightPolls: "at most `N` concurrent polls",
}

func quotaName(r quota.Resource) string { return strings.ReplaceAll(r.String(), "_", "-") }

// quotaFlags adds a flag for each quota to c. The flags fill in req.
func quotaFlags(c *cobra.Command, req *v1.UpdateNamespaceRequest) *cobra.Command {
	req.Quotas, req.Remove = &v1.Resources{}, &fieldmaskpb.FieldMask{}
	m := req.Quotas.ProtoReflect()
	for r := range quota.Resources {
		c.Flags().Func(quotaName(r), quotaHelp[r], func(text string) error {
			if input.Is(text, "unlimited") {
				req.Remove.Paths = append(req.Remove.Paths, r.String())
				return nil
			}
			n, err := parseQuota(r, text)
			m.Set(m.Descriptor().Fields().ByTextName(r.String()), protoreflect.ValueOfInt64(n))
			return err
		})
	}
	return c
}

func parseQuota(r quota.Resource, text string) (int64, error) {
	parse := input.Int[int64]
	if r == quota.Bytes {
		parse = input.Size[int64]
	}
	n, err := parse(text)
	if wrong, ok := errors.AsType[*input.Error](err); ok {
		wrong.Want += `, or "unlimited"`
	} else if n < 0 || n > quota.Max {
		err = &input.Error{Text: text, Want: `from 0 to 10^15, or "unlimited"`}
	}
	return n, err
}

func newNamespaceCreateCommand(a *cli.App) *cobra.Command {
	var flags v1.UpdateNamespaceRequest
	return quotaFlags(&cobra.Command{
		Use:     "create NAME",
		Short:   "Create a namespace with quotas",
		Example: "  switchyard namespace create shop --queues 20 --bytes 10GiB",
		Args:    cli.ExactArgs("NAME"),
		RunE: func(c *cobra.Command, args []string) error {
			resp, err := namespaceService(a).CreateNamespace(c.Context(), &v1.CreateNamespaceRequest{Namespace: args[0], Quotas: flags.Quotas})
			if err != nil {
				return err
			}
			return printNamespaceChange(a, "created", resp.GetNamespace())
		},
	}, &flags)
}

func newNamespaceUpdateCommand(a *cli.App) *cobra.Command {
	var req v1.UpdateNamespaceRequest
	return quotaFlags(&cobra.Command{
		Use:     "update NAME",
		Short:   `Change quotas; "unlimited" removes one`,
		Example: "  switchyard namespace update shop --tasks 500000 --bytes unlimited",
		Args:    cli.ExactArgs("NAME"),
		RunE: func(c *cobra.Command, args []string) error {
			req.Namespace = args[0]
			resp, err := namespaceService(a).UpdateNamespace(c.Context(), &req)
			if err != nil {
				return err
			}
			return printNamespaceChange(a, "updated", resp.GetNamespace())
		},
	}, &req)
}

func newNamespaceDeleteCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "delete NAME",
		Short: "Delete a namespace that has no queues",
		Long: `Delete a namespace that has no queues. Anyone with a key for it can still use it,
without quotas, so revoke those keys first.`,
		Example: "  switchyard namespace delete shop",
		Args:    cli.ExactArgs("NAME"),
		RunE: func(c *cobra.Command, args []string) error {
			if _, err := namespaceService(a).DeleteNamespace(c.Context(), &v1.DeleteNamespaceRequest{Namespace: args[0]}); err != nil {
				return err
			}
			return printNamespaceChange(a, "deleted", &v1.Namespace{Name: args[0]})
		},
	}
}

func newNamespaceDescribeCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "describe NAME",
		Short:   "Show a namespace's quotas and usage",
		Example: "  switchyard namespace describe shop",
		Args:    cli.ExactArgs("NAME"),
		RunE: func(c *cobra.Command, args []string) error {
			return a.Call(c.Context(), func(ctx context.Context, conn *cli.Conn) error {
				resp, err := conn.Namespaces.DescribeNamespace(ctx, &v1.DescribeNamespaceRequest{Namespace: args[0]})
				if err != nil {
					return err
				}
				v := viewNamespace(resp.GetNamespace())
				if v.Usage = viewAmounts(resp.GetUsage()); a.JSON() {
					return a.PrintJSON(v)
				}
				t := a.NewTable("QUOTA", "USED", "LIMIT")
				for r := range quota.Resources {
					used := "hidden"
					if resp.GetUsage() != nil {
						used = v.Usage.text(r)
					}
					t.Row(quotaName(r), used, v.Quotas.text(r))
				}
				return t.Flush()
			})
		},
	}
}

func newNamespaceListCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Aliases: []string{"ls"},
		Short:   "List namespaces",
		Example: "  switchyard namespace list",
		Args:    cli.ExactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			resp, err := namespaceService(a).ListNamespaces(c.Context(), &v1.ListNamespacesRequest{})
			if err != nil {
				return err
			}
			views := cli.Map(resp.GetNamespaces(), viewNamespace)
			if a.JSON() {
				return a.PrintJSON(views)
			}
			t := a.NewTable("NAME", "QUOTAS")
			for _, v := range views {
				t.Row(v.Name, v.Quotas.summary())
			}
			return t.Flush()
		},
	}
}

func printNamespaceChange(a *cli.App, verb string, n *v1.Namespace) error {
	v := viewNamespace(n)
	return a.Done(v, "%s namespace %s (%s)", verb, v.Name, v.Quotas.summary())
}

type namespaceView struct {
	Name   string      `json:"name"`
	Quotas amountsView `json:"quotas"`
	Usage  amountsView `json:"usage,omitempty"`
}

func viewNamespace(n *v1.Namespace) namespaceView {
	return namespaceView{Name: n.GetName(), Quotas: viewAmounts(n.GetQuotas())}
}

// amountsView maps resource names to amounts.
type amountsView map[string]int64

func viewAmounts(m *v1.Resources) amountsView {
	v := amountsView{}
	for f, n := range m.ProtoReflect().Range {
		v[f.TextName()] = n.Int()
	}
	return v
}

func (v amountsView) text(r quota.Resource) string {
	n, ok := v[r.String()]
	switch {
	case !ok:
		return "unlimited"
	case r == quota.Bytes:
		return cli.BytesText(uint64(n))
	}
	return text.Count(n)
}

func (v amountsView) summary() string {
	var parts []string
	for r := range quota.Resources {
		if _, ok := v[r.String()]; ok {
			parts = append(parts, quotaName(r)+" "+v.text(r))
		}
	}
	if parts == nil {
		return "no quotas"
	}
	return strings.Join(parts, "; ")
}

func namespaceService(a *cli.App) v1.NamespaceServiceClient {
	return v1.NewNamespaceServiceClient(a.Admin())
}
