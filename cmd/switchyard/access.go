package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
)

func newAccessCommand(a *app) *cobra.Command {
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
	asGroup(c)
	asGroup(key)
	key.AddCommand(newKeyAddCommand(a), newKeyListCommand(a), newKeyRevokeCommand(a), newKeyNewCommand(a))
	c.AddCommand(key, newAccessBootstrapCommand(a), newAuditCommand(a))
	return c
}

// callAccess opens a connection for one call, limited by --timeout.
func (a *app) callAccess(parent context.Context, fn func(context.Context, v1.AccessServiceClient) error) error {
	ctx, cancel := context.WithTimeout(parent, a.timeout)
	defer cancel()
	return a.withAdmin(func(conn grpc.ClientConnInterface) error { return fn(ctx, v1.NewAccessServiceClient(conn)) })
}

func newKeyAddCommand(a *app) *cobra.Command {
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
to those given with --queue. The first key must have the admin right.`,
		Example: `  switchyard access key add me --can admin
  switchyard access key add mailer --can work,read --queue 'mail-*'
  switchyard access key add ci --can add --valid-for 720h`,
		Args: exactArgs("NAME"),
		RunE: func(c *cobra.Command, args []string) error {
			req := &v1.CreateKeyRequest{Name: args[0]}
			grant := &v1.Grant{Namespace: a.namespace, Queues: queues}
			for _, name := range can {
				right, err := access.ParseRight(name)
				if err != nil {
					return usageOf(c, fmt.Errorf("--can: %w", err))
				}
				grant.Rights = append(grant.Rights, right.Proto()...)
			}
			if len(grant.Rights) == 0 {
				return usageOf(c, errors.New("--can is required"))
			}
			if len(queues) > 0 && access.GrantOf(grant).Rights&(access.Operate|access.Admin) != 0 {
				return usageOf(c, errors.New("operate and admin apply to the whole cluster, so --queue cannot limit them"))
			}
			req.Grants = []*v1.Grant{grant}
			if c.Flags().Changed("valid-for") {
				req.ValidFor = durationpb.New(valid)
			}
			return a.callAccess(c.Context(), func(ctx context.Context, service v1.AccessServiceClient) error {
				return a.createKey(ctx, service, req)
			})
		},
	}
	c.Flags().StringSliceVar(&can, "can", nil, "comma-separated `RIGHTS` of the key")
	c.Flags().StringSliceVar(&queues, "queue", nil, "limit the rights to these `QUEUES`; a name can end with *")
	c.Flags().DurationVar(&valid, "valid-for", 0, "`DURATION` after which the key expires (default never)")
	return c
}

// createKey creates a key and prints it.
func (a *app) createKey(ctx context.Context, service v1.AccessServiceClient, req *v1.CreateKeyRequest) error {
	resp, err := service.CreateKey(ctx, req)
	if err != nil {
		return err
	}
	if a.json() {
		return a.printJSON(map[string]string{"id": resp.GetKey().GetId(), "key": resp.GetSecret()})
	}
	_, err = fmt.Fprintln(a.stdout, resp.GetSecret())
	return err
}

func newAccessBootstrapCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use:   "bootstrap",
		Short: "Create the first API key, which has all rights",
		Long: `Create the first API key and print it. It has all rights, and cannot be shown
again. From then on, every call needs a key. Run this on a node's machine.`,
		Example: `  export SWITCHYARD_API_KEY=$(switchyard access bootstrap)`,
		Args:    exactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			return a.callAccess(c.Context(), func(ctx context.Context, service v1.AccessServiceClient) error {
				list, err := service.ListKeys(ctx, &v1.ListKeysRequest{})
				if err != nil {
					return err
				}
				if len(list.GetKeys()) > 0 {
					return &exitError{code: exitRefused, err: errors.New("API keys already exist; create more with: " + a.serverCommand("access key add"))}
				}
				return a.createKey(ctx, service, &v1.CreateKeyRequest{Name: "admin", Grants: []*v1.Grant{{Rights: access.Admin.Proto()}}})
			})
		},
	}
}

func newKeyListCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Short:   "List the API keys, without their secrets",
		Example: "  switchyard access key list",
		Args:    exactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			return a.callAccess(c.Context(), func(ctx context.Context, service v1.AccessServiceClient) error {
				resp, err := service.ListKeys(ctx, &v1.ListKeysRequest{})
				if err != nil {
					return err
				}
				if a.json() {
					return a.printJSON(keyViews(resp.GetKeys()))
				}
				if len(resp.GetKeys()) == 0 {
					_, err := fmt.Fprintln(a.stdout, "No API keys. Create the first one with:", a.serverCommand("access bootstrap"))
					return err
				}
				t := a.newTable("ID", "NAME", "RIGHTS", "CREATED", "EXPIRES", "LAST USED")
				for _, k := range keyViews(resp.GetKeys()) {
					expires := "never"
					if k.Expires != nil {
						expires = k.Expires.Local().Format(time.DateTime)
					}
					used := "never"
					if k.LastUsed != nil {
						used = k.LastUsed.Local().Format(time.DateTime) + " from " + k.LastAddress
					}
					t.row(k.ID, printable(k.Name, 40), printable(strings.Join(k.Grants, "; "), 80), k.Created.Local().Format(time.DateTime), expires, used)
				}
				return t.flush()
			})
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
		if at := k.GetExpireTime(); at != nil {
			t := at.AsTime()
			v.Expires = &t
		}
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

func newKeyRevokeCommand(a *app) *cobra.Command {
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
				return usageOf(c, errors.New("specify a key, a key ID or --all"))
			}
			req := &v1.RevokeKeyRequest{All: all}
			if !all {
				req.Id = access.KeyID(args[0])
			}
			return a.callAccess(c.Context(), func(ctx context.Context, service v1.AccessServiceClient) error {
				_, err := service.RevokeKey(ctx, req)
				return err
			})
		},
	}
	c.Flags().BoolVar(&all, "all", false, "revoke all keys")
	return c
}

func newKeyNewCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use:   "new",
		Short: "Generate a root API key offline",
		Long: `Generate and print an API key without contacting a server. To give it all rights,
save it to a file and point access.root_key_file at that file.`,
		Example: `  (umask 077; switchyard access key new > root.key)`,
		Args:    exactArgs(),
		RunE: func(*cobra.Command, []string) error {
			_, text, err := access.NewKey(rand.Reader)
			if err != nil {
				return err
			}
			_, err = fmt.Fprintln(a.stdout, text)
			return err
		},
	}
}
