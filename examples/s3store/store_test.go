package s3store

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/s3test"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
	"github.com/switchyard-dev/switchyard/steps"
	"github.com/switchyard-dev/switchyard/values"
)

var offloading = flag.Bool("offloading", false, "test the recipes for S3 against SeaweedFS")

func TestRecipes_finishLargeStepsThroughKilledWorkers(t *testing.T) {
	if os.Getenv("OFFLOADING_WORKER") != "" {
		work(t)
	}
	if !*offloading {
		tier.LeaveTo(t, "offloading")
	}
	env := []string{"SWITCHYARD_TEST_S3=1", "AWS_REGION=us-east-1", "AWS_EC2_METADATA_DISABLED=true"}
	for name, value := range s3test.Start(t, "values") {
		env = append(env, name+"="+value)
	}
	t.Run("go", func(t *testing.T) { runInGo(t, env) })
	for _, language := range []string{"python", "typescript"} {
		t.Run(language, func(t *testing.T) {
			cmd := harness.Command(t.Context(), "make", "-C", "../..", language+"-offloading")
			cmd.Env = append(cmd.Env, env...)
			out, err := cmd.CombinedOutput()
			require.NoError(t, err, "%s", out)
			require.Contains(t, string(out), " passed")
		})
	}
}

func runInGo(t *testing.T, env []string) {
	node := harness.StartDev(t)
	client, err := switchyard.Dial(node.Addr)
	require.NoError(t, err)
	defer client.Close()
	added, err := client.Add(t.Context(), "q", switchyard.Task{Kind: "render", LeaseTime: 5 * time.Second})
	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), 2*await.Limit)
	defer cancel()
	worker := func() *exec.Cmd {
		cmd := harness.Command(ctx, os.Args[0])
		cmd.Env = slices.Concat(cmd.Env, env, []string{"OFFLOADING_WORKER=" + node.Addr})
		return cmd
	}
	for range stepCount / stepsPerWorker {
		require.ErrorContains(t, worker().Run(), "killed")
	}
	harness.StartProcess(t, worker())
	_, err = client.Await(ctx, added.Ref())
	require.NoError(t, err)
}

const stepCount, stepsPerWorker = 20, 6

func work(t *testing.T) {
	encryption, err := values.Encryption("k:"+strings.Repeat("A", 43)+"=", values.EncryptionOptions{})
	require.NoError(t, err)
	store := Store{s3test.Client(t, os.Getenv("AWS_ENDPOINT_URL")), "values"}
	client, err := switchyard.Dial(os.Getenv("OFFLOADING_WORKER"), switchyard.WithValueCodecs(encryption, values.Offload(store, values.OffloadOptions{})))
	require.NoError(t, err)
	t.Fatal(switchyard.NewWorker(client, "q", switchyard.HandlerFunc(render), switchyard.WorkerOptions{}).Run(t.Context()))
}

// render kills its process after some new steps.
func render(ctx context.Context, _ *switchyard.Job) error {
	ran := 0
	for i := range stepCount {
		want := strings.Repeat(fmt.Sprintf("%05d", i), 1_000_000)
		got, err := steps.Run(ctx, fmt.Sprint("page ", i), func(context.Context) (string, error) {
			ran++
			if ran > stepsPerWorker {
				self, _ := os.FindProcess(os.Getpid())
				return "", self.Kill()
			}
			return want, nil
		})
		if err != nil {
			return err
		}
		if got != want {
			return switchyard.NotRetryable(fmt.Errorf("page %d has changed", i))
		}
	}
	return nil
}
