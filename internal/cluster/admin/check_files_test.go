package admin

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/localsets"
)

// rotten is an engine with a damaged table in the second part of its files.
type rotten struct {
	*raftengine.Engine
	paced *atomic.Bool
}

func (r rotten) VerifyFiles(_ context.Context, from, rate uint64) (engine.Verified, error) {
	if from == 0 {
		return engine.Verified{Next: 7}, nil
	}
	r.paced.CompareAndSwap(false, rate > 0)
	return engine.Verified{RowsDamage: "table 7 is corrupt"}, nil
}

func TestCheck_filesAreVerifiedInTheBackgroundAndOnDemand(t *testing.T) {
	var paced atomic.Bool
	c := newCluster(t, clusterOptions{Options: localsets.Options{Sets: []string{"a"}, Members: 1, Storage: func(o *storage.Options) {
		o.CompareEvery = 10 * time.Millisecond
		open := o.OpenEngine
		o.OpenEngine = func(ctx context.Context, m engine.Machine) (engine.Engine, error) {
			e, err := open(ctx, m)
			if err != nil {
				return nil, err
			}
			return rotten{e.(*raftengine.Engine), &paced}, nil
		}
	}}})
	await.True(t, "the files are verified at a limited rate", paced.Load)
	c.checkUntil(t, "deep", &v1.CheckStoreRequest{Deep: true}, func(found []*v1.StoreFinding, sum *v1.CheckStoreSummary) bool {
		return !sum.GetOk() && len(found) == 1 && found[0].GetKind() == kindDamaged && strings.Contains(found[0].GetText(), "table 7")
	})
}
