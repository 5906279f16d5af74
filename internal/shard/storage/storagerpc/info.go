package storagerpc

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func (s *Server) StorageInfo(ctx context.Context, _ *v1.StorageInfoRequest) (*v1.StorageInfoResponse, error) {
	_, end, err := s.begin(ctx)
	if err != nil {
		return nil, err
	}
	defer end()
	seen, err := s.seen(ctx)
	if err != nil {
		return nil, statusOf(err)
	}
	return s.info(seen), nil
}

// Info returns the condition of this member, and what it knows about its replica set.
func (s *Server) Info() *v1.StorageInfoResponse { return s.info(s.storage) }

func (s *Server) info(seen Storage) *v1.StorageInfoResponse {
	st := s.storage.Status()
	master, term, group := s.role()
	on, version := s.storage.Rebalancing()
	resp := &v1.StorageInfoResponse{
		ReplicaSet: s.storage.ReplicaSet(), ClusterId: s.storage.ClusterID(), BucketCount: seen.BucketCount(),
		Member: s.opts.Member, Master: master, Term: term, Group: group, Shared: st.Shared,
		EngineState: uint32(st.State), Warning: st.Warning, WarningCode: int32(st.WarningCode), Incomplete: st.Incomplete,
		Applied: st.Applied, Logged: st.Logged, SnapshotAt: st.SnapshotAt,
		LogBytes: st.LogBytes, StateBytes: max(s.storage.Size(), st.StateBytes),
		InFlight: int64(st.InFlight), InFlightBytes: st.InFlightBytes,
		Weight: s.storage.Weight(), Locked: s.storage.Locked(),
		// Generations are read first, so that the removal of one is never attributed to the next.
		Generations:      s.storage.Generations(),
		KnownReplicaSets: s.storage.KnownReplicaSets(), RemovedReplicaSets: s.storage.RemovedReplicaSets(),
		RebalancingOff: !on, RebalancingVersion: version,
		Members: s.storage.Members(), Moves: s.storage.Moves(), Alerts: s.storage.Alerts(),
		Buckets: map[uint32]uint32{}, History: s.storage.History(), Functions: s.storage.Functions(),
	}
	// Durations do not depend on the clocks of two nodes being the same.
	if !st.Started.IsZero() {
		resp.Uptime = durationpb.New(time.Since(st.Started))
	}
	if st.SyncTime > 0 {
		resp.SyncTime = durationpb.New(st.SyncTime)
	}
	for _, at := range st.Elected {
		resp.Elected = append(resp.Elected, durationpb.New(time.Since(at)))
	}
	if st.Err != nil {
		resp.EngineError = st.Err.Error()
	}
	if p := s.storage.SplitProgress(); p.Phase != "steady" {
		resp.SplitPhase = p.Phase
	}
	for state, n := range seen.BucketCounts() {
		resp.Buckets[uint32(state)] = uint32(n)
	}
	return resp
}
