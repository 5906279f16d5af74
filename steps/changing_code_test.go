package steps_test

import (
	"cmp"
	"context"
	"os"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/steps"
	"github.com/switchyard-dev/switchyard/switchyardtest"
)

type mailer func(name string) func(context.Context) error

const day = 24 * time.Hour

func onboardFirstVersion(ctx context.Context, mail mailer) error {
	_, err := steps.Run(ctx, "version", func(context.Context) (int, error) { return 1, nil })
	return cmp.Or(err, steps.Sleep(ctx, "trial", 30*day), steps.Do(ctx, "offer", mail("offer")))
}

func onboard(ctx context.Context, mail mailer) error {
	version, err := steps.Run(ctx, "version", func(context.Context) (int, error) { return 2, nil }) // It used to return 1.
	if err != nil {
		return err
	}
	if version >= 2 {
		if err := steps.Do(ctx, "welcome", mail("welcome")); err != nil {
			return err
		}
	}
	if err := steps.Sleep(ctx, "trial", 30*day); err != nil {
		return err
	}
	return steps.Do(ctx, "offer", mail("offer"))
}

func TestGuide_recipeSparesTheRunsThatAreAsleep(t *testing.T) {
	source, err := os.ReadFile("changing_code_test.go")
	require.NoError(t, err)
	guide, err := os.ReadFile("../docs/guides/steps.md")
	require.NoError(t, err)
	require.Contains(t, string(guide), "```go\n"+string(regexp.MustCompile(`(?ms)^func onboard\(.*?^}`).Find(source))+"\n```")

	mails := map[string][]string{}
	deploy := func(code func(context.Context, mailer) error) switchyard.HandlerFunc {
		return func(ctx context.Context, job *switchyard.Job) error {
			return code(ctx, func(name string) func(context.Context) error {
				return func(context.Context) error {
					mails[job.Kind] = append(mails[job.Kind], name)
					return nil
				}
			})
		}
	}
	yard := switchyardtest.Start(t)
	stop := work(t.Context(), t, yard.Client, "q", deploy(onboardFirstVersion))
	reaches(t, yard.Client, add(t, yard, switchyard.Task{Kind: "old"}), switchyard.TaskHeld)
	stop()
	add(t, yard, switchyard.Task{Kind: "new"})
	yard.Drain(t, deploy(onboard)).RequireCompleted(t)
	require.Equal(t, map[string][]string{"old": {"offer"}, "new": {"welcome", "offer"}}, mails)
}
