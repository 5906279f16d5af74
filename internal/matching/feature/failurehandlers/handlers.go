package failurehandlers

import (
	"context"
	"maps"
	"sync"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/failurehandlers/handlerrules"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// ask has the partitions of some handlers withdraw or postpone them. It returns the IDs of those that had not started, even with
// an error.
func (svc *Service) ask(ctx context.Context, all []*sighting, postpone bool) (map[string]bool, error) {
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	var mu sync.Mutex
	done := map[string]bool{}
	groups := groupBy(all, func(s *sighting) routing.Partition { return s.at })
	return done, background.Each(svc.Node, maps.All(groups), func(at routing.Partition, some []*sighting) error {
		req := &v1.WithdrawHandlersRequest{Namespace: at.Namespace, Queue: at.Queue, Partition: at.Number, Postpone: postpone}
		for _, s := range some {
			if s.state == handlerrules.Unsent {
				req.Unsent = append(req.Unsent, rows.Encode(s.link))
			} else {
				req.Ids = append(req.Ids, s.link.ID.String())
			}
		}
		peer, _, err := svc.Peers.Owner(at)
		if err != nil {
			return err
		}
		resp, err := peer.WithdrawHandlers(ctx, req)
		mu.Lock()
		defer mu.Unlock()
		for _, id := range resp.GetIds() {
			done[id] = true
		}
		return err
	})
}

func (svc *Service) WithdrawHandlers(ctx context.Context, req *v1.WithdrawHandlersRequest) (*v1.WithdrawHandlersResponse, error) {
	at, err := background.Addressed(req)
	if err != nil {
		return nil, err
	}
	var change *partition.WithdrawHandlers
	err = svc.With(ctx, at, func(p background.Partition) (err error) {
		change, err = background.Lookup(ctx, p, func(v *storage.View) (*partition.WithdrawHandlers, error) {
			return findHandlers(v, p.UID(), req)
		}, func(r *partition.WithdrawHandlers, look uint64) partition.AnyRequest {
			r.Look = look
			return r
		})
		return err
	})
	if err != nil {
		return nil, err
	}
	resp := &v1.WithdrawHandlersResponse{}
	for i := range change.Unstarted {
		if f := &change.Unstarted[i]; !f.Changed {
			resp.Ids = append(resp.Ids, f.ID.String())
		}
	}
	return resp, nil
}

func findHandlers(v rows.View, uid uint64, req *v1.WithdrawHandlersRequest) (*partition.WithdrawHandlers, error) {
	r := &partition.WithdrawHandlers{Postpone: req.GetPostpone(), Unsent: make([]rows.HandlerLink, len(req.GetUnsent()))}
	for i, link := range req.GetUnsent() {
		if err := rows.Decode(link, &r.Unsent[i]); err != nil {
			return nil, err
		}
	}
	type handler struct {
		task  rows.Found
		state handlerrules.State
	}
	found, err := readAhead(v, len(req.GetIds()), func(v rows.View, i int) (h handler, err error) {
		id, err := apierr.ParseUUID(req.GetIds()[i])
		if err == nil {
			h.task, h.state, err = handlerrules.Find(v, uid, id)
		}
		return h, err
	})
	for i := range found {
		if h := &found[i]; h.state == handlerrules.Unstarted {
			r.Unstarted = append(r.Unstarted, h.task)
		} else if h.state == handlerrules.Running && !r.Postpone {
			r.Running = append(r.Running, h.task.Seq)
		}
	}
	return r, err
}
