package world

import (
	"context"
	"errors"
	"math/rand/v2"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/verdict"
)

// upgrade restarts the nodes in turn, and raises the feature level as soon as the last one answers again. That must succeed at once.
func (w *world) upgrade() {
	for _, i := range rand.Perm(len(w.nodes)) {
		w.await("the cluster does not become whole during an upgrade", w.operator.whole)
		w.restart(w.nodes[i])
		w.await(w.nodes[i].name+" does not answer after its restart", func(ctx context.Context) error {
			_, err := v1.NewServerServiceClient(w.operator.conns[i]).GetServerInfo(ctx, &v1.GetServerInfoRequest{})
			return err
		})
	}
	err := repeat(0, func(ctx context.Context) error {
		_, err := v1.NewUpgradeServiceClient(w.operator.any()).FinishUpgrade(ctx, &v1.FinishUpgradeRequest{})
		return err
	})
	if err != nil {
		w.fail(verdict.Unsettled, "the upgrade cannot be finished although all nodes run: %v", err)
	}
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
	w.await(n.name+" does not stop", func(context.Context) error {
		if n.starts == starts {
			return errors.New("it still runs")
		}
		return nil
	})
}
