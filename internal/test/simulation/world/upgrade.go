package world

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/process"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/verdict"
)

// upgrade restarts the nodes in turn, a master last, and raises the feature level as soon as the last one answers again. That must not be refused.
func (w *world) upgrade() {
	order := rand.Perm(len(w.nodes))
	master, _ := w.master(0)
	if at := slices.IndexFunc(order, func(i int) bool { return w.nodes[i] == master }); at >= 0 {
		order = slices.Concat(order[at+1:], order[:at+1])
	}
	for _, i := range order {
		w.await("the cluster does not become whole during an upgrade", w.operator.whole)
		w.restart(w.nodes[i])
		w.await(w.nodes[i].name+" does not answer after its restart", func(ctx context.Context) error {
			// A node that is not ready yet answers this too.
			_, err := healthpb.NewHealthClient(w.operator.conns[i]).Check(ctx, &healthpb.HealthCheckRequest{}, grpc.WaitForReady(true))
			return err
		})
	}
	w.await("the upgrade cannot be finished", func(ctx context.Context) error {
		_, err := v1.NewUpgradeServiceClient(w.operator.any()).FinishUpgrade(ctx, &v1.FinishUpgradeRequest{})
		if reason.Of(err) == reason.UpgradeBlocked {
			w.fail(verdict.Unsettled, "the upgrade is refused although all nodes run: %v", err)
		}
		return err
	})
	w.disturbed("the upgrade is finished")
}

// restart stops or kills a node, and returns when its next process has begun.
func (w *world) restart(n *node) {
	starts := n.starts
	if rand.IntN(2) == 0 {
		w.disturbed("kill " + names(n) + " for an upgrade")
		n.kill()
	} else {
		w.disturbed("stop " + names(n) + " for an upgrade")
		n.stop()
	}
	for end := process.Now() + settleLimit; n.starts == starts; time.Sleep(tick) {
		if process.Now() > end {
			w.fail(verdict.Unsettled, "%s does not stop", n.name)
		}
	}
}
