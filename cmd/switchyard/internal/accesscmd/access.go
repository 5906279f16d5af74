package accesscmd

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/access"
)

func NewAccessCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "access",
		Short: "Manage API keys and their rights",
		Long: `Manage API keys. Until the first key exists, anyone who can connect has full
access. After that, every call needs a key, which clients read from
SWITCHYARD_API_KEY. See docs/security.md for the rights.`,
		Example: `  switchyard access key add me --can admin
  switchyard access key add billing --can add --queue invoices
  switchyard access key list`,
	}
	key := &cobra.Command{
		Use:   "key",
		Short: "Create, list and revoke API keys",
		Example: `  switchyard access key add shop --can add --queue 'mail-*'
  switchyard access key list`,
	}
	cli.AsGroup(key, newKeyAddCommand(a), newKeyListCommand(a), newKeyRevokeCommand(a), newKeyNewCommand(a))
	return cli.AsGroup(c, key, newAccessBootstrapCommand(a), newAuditCommand(a))
}

func newKeyAddCommand(a *cli.App) *cobra.Command {
	var can, queues []string
	var valid time.Duration
	c := &cobra.Command{
		Use:   "add NAME --can RIGHTS",
		Short: "Create an API key",
		Long: `Create an API key and print it. It cannot be shown again. NAME describes what it is
for. The rights are:

  add       add tasks, and make calls
  work      process tasks, and answer calls
  read      list and describe queues and tasks, without payloads and headers
  payloads  see payloads and headers in lists and descriptions
  manage    create, change, pause, purge and delete queues; cancel and redrive tasks
  operate   see the state of the cluster, and its metrics
  admin     everything, including API keys

Rights other than operate and admin apply to all queues in --namespace, or only
to those given with --queue. Unless the server has another way to admit an
administrator, such as a root key, the first key must have the admin right.`,
		Example: `  switchyard access key add me --can admin
  switchyard access key add mailer --can work,read --queue 'mail-*'
  switchyard access key add ci --can add --valid-for 720h`,
		Args: cli.ExactArgs("NAME"),
		RunE: func(c *cobra.Command, args []string) error {
			req := &v1.CreateKeyRequest{Name: args[0]}
			grant := &v1.Grant{Namespace: a.Namespace, Queues: queues}
			for _, name := range can {
				right, err := access.ParseRight(strings.ToLower(name))
				if err != nil {
					return cli.UsageOf(c, fmt.Errorf("--can: %w", err))
				}
				grant.Rights = append(grant.Rights, right.Proto()...)
			}
			if len(grant.Rights) == 0 {
				return cli.UsageOf(c, errors.New("--can is required"))
			}
			if len(queues) > 0 && access.GrantOf(grant).Rights&(access.Operate|access.Admin) != 0 {
				return cli.UsageOf(c, errors.New("operate and admin apply to the whole cluster, so --queue cannot limit them"))
			}
			req.Grants = []*v1.Grant{grant}
			if c.Flags().Changed("valid-for") {
				req.ValidFor = durationpb.New(valid)
			}
			return createKey(c.Context(), a, accessService(a), req)
		},
	}
	c.Flags().StringSliceVar(&can, "can", nil, "comma-separated `RIGHTS` of the key")
	c.Flags().StringSliceVar(&queues, "queue", nil, "limit the rights to these `QUEUES`; a name can end with *")
	c.Flags().DurationVar(&valid, "valid-for", 0, "`DURATION` after which the key expires (default never)")
	return c
}

func createKey(ctx context.Context, a *cli.App, service v1.AccessServiceClient, req *v1.CreateKeyRequest) error {
	resp, err := service.CreateKey(ctx, req)
	if err != nil {
		return err
	}
	return a.Done(map[string]string{"id": resp.GetKey().GetId(), "key": resp.GetSecret()}, "%s", resp.GetSecret())
}

func newAccessBootstrapCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "bootstrap",
		Short: "Create the first API key, which has all rights",
		Long: `Create the first API key and print it. It has all rights, and cannot be shown
again. From then on, every call needs a key. Run this on a node's machine.`,
		Example: `  export SWITCHYARD_API_KEY=$(switchyard access bootstrap)`,
		Args:    cli.ExactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			return cli.CallAdmin(c.Context(), a, v1.NewAccessServiceClient, func(ctx context.Context, service v1.AccessServiceClient) error {
				list, err := service.ListKeys(ctx, &v1.ListKeysRequest{})
				if err != nil {
					return err
				}
				if len(list.GetKeys()) > 0 {
					return &cli.ExitError{Code: cli.ExitRefused, Err: errors.New("API keys already exist; create more with: " + a.ServerCommand("access key add"))}
				}
				return createKey(ctx, a, service, &v1.CreateKeyRequest{Name: "admin", Grants: []*v1.Grant{{Rights: access.Admin.Proto()}}})
			})
		},
	}
}

func newKeyListCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Short:   "List the API keys, without their secrets",
		Example: "  switchyard access key list",
		Args:    cli.ExactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			resp, err := accessService(a).ListKeys(c.Context(), &v1.ListKeysRequest{})
			if err != nil {
				return err
			}
			if a.JSON() {
				return a.PrintJSON(keyViews(resp.GetKeys()))
			}
			if len(resp.GetKeys()) == 0 {
				_, err := fmt.Fprintln(a.Stdout, "No API keys. Create the first one with:", a.ServerCommand("access bootstrap"))
				return err
			}
			t := a.NewTable("ID", "NAME", "RIGHTS", "CREATED", "EXPIRES", "LAST USED")
			for _, k := range keyViews(resp.GetKeys()) {
				expires := cmp.Or(cli.TimeText(k.Expires), "never")
				used := "never"
				if k.LastUsed != nil {
					used = k.LastUsed.Local().Format(time.DateTime) + " from " + k.LastAddress
				}
				t.Row(k.ID, cli.Printable(k.Name, 40), cli.Printable(strings.Join(k.Grants, "; "), 80), k.Created.Local().Format(time.DateTime), expires, used)
			}
			return t.Flush()
		},
	}
}

// keyView is an API key as "access key list" shows it.
type keyView struct {
	ID      string     `json:"id"`
	Name    string     `json:"name"`
	Grants  []string   `json:"grants"`
	Created time.Time  `json:"created"`
	Expires *time.Time `json:"expires,omitempty"`

	LastUsed    *time.Time `json:"last_used,omitempty"`
	LastAddress string     `json:"last_address,omitempty"`
}

func keyViews(keys []*v1.AccessKey) []keyView {
	views := make([]keyView, 0, len(keys))
	for _, k := range keys {
		v := keyView{ID: k.GetId(), Name: k.GetName(), Created: k.GetCreateTime().AsTime()}
		v.Expires = cli.ViewTime(k.GetExpireTime())
		if at := k.GetLastUseTime(); at != nil {
			v.LastUsed, v.LastAddress = new(at.AsTime()), k.GetLastUseAddress()
		}
		for _, g := range k.GetGrants() {
			v.Grants = append(v.Grants, access.GrantOf(g).String())
		}
		views = append(views, v)
	}
	return views
}

func newKeyRevokeCommand(a *cli.App) *cobra.Command {
	var all bool
	c := &cobra.Command{
		Use:   "revoke [ID | KEY]",
		Short: "Revoke an API key",
		Long: `Revoke an API key. All servers reject it within a second. --all revokes every
key, after which a node without other credentials is open on loopback again.`,
		Example: `  switchyard access key revoke m2xqk4tz`,
		Args:    cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			if (len(args) == 1) == all {
				return cli.UsageOf(c, errors.New("specify a key, a key ID or --all"))
			}
			req := &v1.RevokeKeyRequest{All: all}
			if !all {
				req.Id = access.KeyID(args[0])
			}
			_, err := accessService(a).RevokeKey(c.Context(), req)
			return err
		},
	}
	c.Flags().BoolVar(&all, "all", false, "revoke all keys")
	return c
}

func newKeyNewCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "new",
		Short: "Generate a root API key offline",
		Long: `Generate and print an API key without contacting a server. To give it all rights,
save it to a file and point access.root_key_file at that file.`,
		Example: `  (umask 077; switchyard access key new > root.key)`,
		Args:    cli.ExactArgs(),
		RunE: func(*cobra.Command, []string) error {
			_, text, err := access.NewKey(rand.Reader)
			if err != nil {
				return err
			}
			_, err = fmt.Fprintln(a.Stdout, text)
			return err
		},
	}
}

func accessService(a *cli.App) v1.AccessServiceClient { return v1.NewAccessServiceClient(a.Admin()) }
