package cli

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

const (
	// completionTimeout limits how long a shell waits for queue names.
	completionTimeout = 2 * time.Second
	// maxCompletions bounds the names that a shell is given.
	maxCompletions = 1000
)

// AddCompletion adds shell completion for fixed flag values and queue names to c and its subcommands.
func (a *App) AddCompletion(c *cobra.Command) {
	complete := func(f *pflag.Flag) {
		offer := cobra.NoFileCompletions
		if value, ok := f.Value.(*Choice); ok {
			offer = cobra.FixedCompletions(value.Allowed, cobra.ShellCompDirectiveNoFileComp)
		} else if name, _ := pflag.UnquoteUsage(f); name == "FILE" || name == "DIR" || f.NoOptDefVal != "" {
			return // shells offer files for whatever has no completion
		}
		// This fails only for a flag that already has a completion.
		_ = c.RegisterFlagCompletionFunc(f.Name, offer)
	}
	c.LocalNonPersistentFlags().VisitAll(complete)
	c.PersistentFlags().VisitAll(complete)
	if _, arguments, _ := strings.Cut(c.Use, " "); strings.HasPrefix(arguments, "QUEUE") {
		c.ValidArgsFunction = a.completeQueue
	}
	for _, sub := range c.Commands() {
		a.AddCompletion(sub)
	}
}

// completeQueue offers the queues of the namespace for the first argument, and files for the others.
func (a *App) completeQueue(c *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveDefault
	}
	return a.CompleteQueues(c, args, typed)
}

// CompleteQueues offers the queues of the namespace for every argument.
func (a *App) CompleteQueues(c *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
	// The flags of the line being completed are not parsed until now.
	if a.applyProfile(c) != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	parent := c.Context()
	if parent == nil {
		parent = context.Background()
	}
	ctx, cancel := context.WithTimeout(parent, min(a.Timeout, completionTimeout))
	defer cancel()
	var names []string
	err := a.WithConn(func(conn *Conn) error {
		for token := ""; ; {
			page, err := conn.Queues.ListQueues(ctx, &v1.ListQueuesRequest{Namespace: a.Namespace, PageSize: PageSize, PageToken: token})
			if err != nil {
				return err
			}
			for _, q := range page.GetQueues() {
				if name := q.GetQueue().GetName(); strings.HasPrefix(name, typed) && len(names) < maxCompletions {
					names = append(names, name)
				}
			}
			if token = page.GetNextPageToken(); token == "" || len(names) == maxCompletions {
				return nil
			}
		}
	})
	if err != nil {
		// An error message would garble the line being typed.
		cobra.CompDebugln(err.Error(), false)
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}
