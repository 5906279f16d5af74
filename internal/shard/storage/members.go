package storage

import (
	"context"

	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// WatchMaster calls fn with the present master, and again whenever it changes; see engine.Engine.
func (s *Storage) WatchMaster(fn func(engine.Leadership)) (stop func()) { return s.eng.Watch(fn) }

// Members returns the members of the replica set. On the master, it includes how far each of
// them has got.
func (s *Storage) Members() []*v1.StorageMember {
	members := s.eng.Status().Members
	out := make([]*v1.StorageMember, len(members))
	for i, m := range members {
		out[i] = &v1.StorageMember{Id: m.ID, Identity: m.Identity, Address: m.Address, Voter: m.Voter, Acknowledged: m.Acknowledged, HoldsForgotten: m.HoldsForgotten}
		if r := m.Rebuild; r.Phase != "" {
			out[i].Rebuild = &v1.MemberRebuild{Phase: string(r.Phase), CopiedBytes: r.CopiedBytes, TotalBytes: r.TotalBytes, Copies: r.Copies}
		}
		// A negative value means that the member has not answered yet, and the field is left out.
		if m.Silent >= 0 {
			out[i].Silent = durationpb.New(m.Silent)
		}
	}
	return out
}

// AddMember adds a member to the replica set, on the master; see engine.Group.
func (s *Storage) AddMember(ctx context.Context, m *v1.StorageMember) error {
	if err := s.Fenced(); err != nil {
		return err
	}
	return s.eng.AddMember(ctx, engine.Member{ID: m.GetId(), Address: m.GetAddress(), Voter: m.GetVoter()})
}

// RemoveMember removes a member from the replica set, on the master; see engine.Group.
func (s *Storage) RemoveMember(ctx context.Context, id string) error {
	return s.eng.RemoveMember(ctx, id)
}

// HoldBack says that this member must not take part and that its data must be kept; see engine.Group.
func (s *Storage) HoldBack(reason error) { s.eng.HoldBack(reason) }

// HandOver makes another member the master, or any other if id is empty; see engine.Group.
func (s *Storage) HandOver(ctx context.Context, id string) error {
	return s.eng.HandOver(ctx, id)
}
