package main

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

// addCompletion adds shell completion for fixed flag values and queue names to c and its subcommands.
func (a *app) addCompletion(c *cobra.Command) {
	complete := func(f *pflag.Flag) {
		offer := cobra.NoFileCompletions
		if value, ok := f.Value.(*choice); ok {
			offer = cobra.FixedCompletions(value.allowed, cobra.ShellCompDirectiveNoFileComp)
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
		a.addCompletion(sub)
	}
}

// completeQueue offers the queues of the namespace for the first argument, and files for the others.
func (a *app) completeQueue(c *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveDefault
	}
	// The flags of the line being completed are not parsed until now.
	if a.applyProfile(c) != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	parent := c.Context()
	if parent == nil {
		parent = context.Background()
	}
	ctx, cancel := context.WithTimeout(parent, min(a.timeout, completionTimeout))
	defer cancel()
	var names []string
	err := a.withConn(func(conn *conn) error {
		for token := ""; ; {
			page, err := conn.queues.ListQueues(ctx, &v1.ListQueuesRequest{Namespace: a.namespace, PageSize: pageSize, PageToken: token})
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
