package queuecmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
)

// resetFlag is --reset, with the flags of the settings that return to their defaults.
type resetFlag []string

func resettable() (flags []string) {
	for _, s := range settings {
		if s.flag != "" && s.flag != fairnessClear {
			flags = append(flags, s.flag)
		}
	}
	return flags
}

func (r *resetFlag) add(c *cobra.Command) {
	c.Flags().StringSliceVar((*[]string)(r), "reset", nil, "return these `SETTINGS` to their defaults, such as keep-completed,jitter")
	// This fails only for a flag that does not exist.
	_ = c.RegisterFlagCompletionFunc("reset", cobra.FixedCompletions(resettable(), cobra.ShellCompDirectiveNoFileComp))
}

// paths returns the paths for the update mask. The config leaves them empty.
func (r resetFlag) paths(c *cobra.Command) (paths []string, err error) {
	for _, flag := range r {
		if !slices.Contains(resettable(), flag) {
			hint := "use the name of a flag, without the dashes"
			if near := cli.Nearest(strings.ReplaceAll(strings.TrimLeft(flag, "-"), "_", "-"), resettable()); near != "" {
				hint = fmt.Sprintf("did you mean %q?", near)
			}
			return nil, fmt.Errorf("--reset %q is not a setting; %s", flag, hint)
		}
		path := settings[slices.IndexFunc(settings, func(s setting) bool { return s.flag == flag })].path
		for _, s := range settings {
			if s.path == path && c.Flags().Changed(s.flag) {
				return nil, fmt.Errorf("use --reset %s or --%s, not both", flag, s.flag)
			}
		}
		paths = append(paths, path)
	}
	return paths, nil
}

// complete adds to a request what its mask cannot say.
func (r resetFlag) complete(ctx context.Context, a *cli.App, req *v1.UpdateQueueRequest) error {
	if slices.Contains(req.UpdateMask.Paths, "partitions") && req.Config.Partitions == 0 {
		err := a.Require(ctx, feature.QueueFiles, "--reset partitions")
		_, refused := errors.AsType[*cli.ExitError](err)
		if err != nil && (!refused || slices.Contains(r, "partitions")) {
			return err
		}
		// Scripts that pass --partitions 0 to an older server must go on working.
		req.ResetPartitions = err == nil
		if err != nil {
			fmt.Fprintln(a.Stderr, "warning: with this server, --partitions 0 leaves the number of partitions as it is")
		}
	}
	weights := slices.Contains(r, "fairness-weight")
	if weights == slices.Contains(r, "fairness-limit") {
		return nil
	}
	// Weights and limits share a list, so the half that stays has to be sent again.
	resp, err := a.Queues().DescribeQueue(ctx, &v1.DescribeQueueRequest{Namespace: req.Namespace, Queue: req.Queue})
	for _, k := range resp.GetQueue().GetConfig().GetFairnessKeys() {
		if weights {
			k.Weight = 0
		} else {
			k.RateLimit = nil
		}
		if k.Weight != 0 || k.RateLimit != nil {
			req.Config.FairnessKeys = append(req.Config.FairnessKeys, k)
		}
	}
	return err
}
