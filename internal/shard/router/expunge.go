package router

import (
	"context"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// Expunge has all members remove from their files what was deleted before the first call with a ticket, and returns those that have
// yet to. The caller repeats it until there are none.
func (r *Router) Expunge(ctx context.Context, ticket uint64) (pending []*v1.PendingMember) {
	info := r.Info(ctx)
	for _, set := range info.ReplicaSets {
		pending = append(pending, r.expungeSet(ctx, &set, ticket)...)
	}
	if info.Buckets.Unknown > 0 && len(pending) == 0 {
		pending = append(pending, &v1.PendingMember{Status: "some buckets are on no replica set that answers"})
	}
	return pending
}

// MembersToExpunge returns those that Expunge is going to ask.
func (r *Router) MembersToExpunge(ctx context.Context) (all []*v1.PendingMember) {
	for _, set := range r.Info(ctx).ReplicaSets {
		if set.Master == "" {
			all = append(all, masterless(&set))
			continue
		}
		for _, id := range set.withFiles() {
			all = append(all, &v1.PendingMember{ReplicaSet: set.Name, Member: id, Status: "has yet to begin"})
		}
	}
	return all
}

func masterless(set *ReplicaSetInfo) *v1.PendingMember {
	return &v1.PendingMember{ReplicaSet: set.Name, Status: "the replica set has no master"}
}

func (r *Router) expungeSet(ctx context.Context, set *ReplicaSetInfo, ticket uint64) (pending []*v1.PendingMember) {
	if set.Master == "" {
		return []*v1.PendingMember{masterless(set)}
	}
	pad := false
	for _, id := range set.withFiles() {
		var resp *v1.ExpungeResponse
		err := r.OnMember(ctx, set.Name, id, func(ctx context.Context, c v1.StorageServiceClient) (err error) {
			ctx, cancel := context.WithTimeout(ctx, infoTime)
			defer cancel()
			resp, err = c.Expunge(ctx, &v1.ExpungeRequest{Ticket: ticket})
			return err
		})
		pad = pad || resp.GetNeedsEntries()
		if err != nil {
			pending = append(pending, &v1.PendingMember{ReplicaSet: set.Name, Member: id, Status: "does not answer"})
		} else if !resp.GetDone() {
			pending = append(pending, &v1.PendingMember{ReplicaSet: set.Name, Member: id, Status: resp.GetStatus()})
		}
	}
	if pad {
		// If it fails, the members ask again.
		_ = r.OnMaster(ctx, set.Name, func(ctx context.Context, c v1.StorageServiceClient) error {
			_, err := c.PadLog(ctx, &v1.PadLogRequest{})
			return err
		})
	}
	return pending
}

// withFiles returns the members that keep rows, whether they answer or not. The replica set must have a master.
func (s *ReplicaSetInfo) withFiles() []string {
	if !s.Status.MembersHoldRows() || len(s.Group) <= 1 {
		return []string{s.Master}
	}
	ids := make([]string, len(s.Group))
	for i, m := range s.Group {
		ids[i] = m.GetId()
	}
	return ids
}
