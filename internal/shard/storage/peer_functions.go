package storage

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

const (
	// askFunctionsEvery is how often a member asks the others for their functions.
	askFunctionsEvery = 250 * time.Millisecond
	// askFunctionsTime is how long a member may take to answer before it counts as down.
	askFunctionsTime = 5 * time.Second
)

// peerFunctions is the last answer of another member.
type peerFunctions struct {
	names []string // sorted
	down  bool     // it has stopped answering since
}

// Functions returns the sorted names of the users' functions. The caller must not change them.
func (s *Storage) Functions() []string { return s.opts.Registry.users }

// refusal returns why a user's write function must not be logged, or nil. A member stops at a
// function that it lacks, so all running members need it. Members that are down or have never
// answered do not matter, as long as a majority is known to have it.
func refusal(fn, self string, members []engine.Member, peers map[string]peerFunctions) *shard.Error {
	var lacking []string
	voters, having, running := 0, 0, false
	for _, m := range members {
		peer, known := peers[m.ID]
		_, has := slices.BinarySearch(peer.names, fn)
		if known && !has {
			lacking, running = append(lacking, m.ID), running || !peer.down
		}
		// Only voters count, because they must keep the replica set going if all the others stop at the call.
		if m.Voter {
			voters++
			if has || m.ID == self {
				having++
			}
		}
	}
	switch {
	case len(members) < 2, !running && having > voters/2:
		return nil
	case len(lacking) > 0:
		return &shard.Error{Code: shard.FunctionNotFound, Reason: fmt.Sprintf("nothing was done, because %q is missing on %s; call it once all members have it", fn, strings.Join(lacking, ", "))}
	}
	// Routers repeat a call that gets this code.
	return &shard.Error{Code: shard.MasterNotSynced, Reason: fmt.Sprintf("nothing was done, because the other members have not said yet whether they have %q", fn)}
}

// checkPeers returns nil if the other members can follow a call of a write function.
func (s *Storage) checkPeers(bucket shard.BucketID, fn string, args []byte) error {
	refused := s.lacking.Load()
	// Once all members have the same functions, calls end here without decoding their envelope.
	if refused == nil || len(*refused) == 0 {
		return nil
	}
	if fn == fnEnvelope {
		e, _ := decodeEnvelope(args) // knownEnvelope refuses what is unreadable
		fn = e.Function
	}
	if why := (*refused)[fn]; why != nil {
		return s.refuse(bucket, *why)
	}
	return nil
}

// refuse completes a refusal on the master. Other members send the caller there, because during an
// upgrade the master may know better.
func (s *Storage) refuse(bucket shard.BucketID, why shard.Error) error {
	if st := s.eng.Status(); st.State != engine.Master {
		why = shard.Error{Code: shard.NonMaster, Master: st.Master, Reason: fmt.Sprintf("this member is %v", st.State)}
	}
	why.Bucket, why.ReplicaSet = bucket, s.opts.ReplicaSet
	return &why
}

// judgeFunctions decides which functions checkPeers refuses, and forgets former members.
func (s *Storage) judgeFunctions(peers map[string]peerFunctions) {
	st := s.eng.Status()
	maps.DeleteFunc(peers, func(id string, _ peerFunctions) bool {
		return !slices.ContainsFunc(st.Members, func(m engine.Member) bool { return m.ID == id })
	})
	// Calls read the map without a lock, so it is replaced and never changed.
	refused := map[string]*shard.Error{}
	for _, fn := range s.Functions() {
		if why := refusal(fn, st.Member, st.Members, peers); why != nil {
			refused[fn] = why
		}
	}
	s.lacking.Store(&refused)
}

// watchFunctions keeps asking the other members for their functions. Replicas ask too, so that a
// new master has nothing to wait for.
func (s *Storage) watchFunctions(ctx context.Context, link MemberLink) {
	type answer struct {
		id   string
		info *v1.StorageInfoResponse
	}
	answers, asking, peers := make(chan answer), map[string]bool{}, map[string]peerFunctions{}
	ask := func(id string) {
		select {
		case answers <- answer{id, s.runningPeer(ctx, link, id)}:
		case <-ctx.Done():
		}
	}
	tick := time.NewTicker(askFunctionsEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			st := s.eng.Status()
			for _, m := range st.Members {
				// Each member has at most one question in flight, on a goroutine of its own. One that hangs neither delays
				// the others nor piles up questions, and its answers cannot overtake each other.
				if m.ID != st.Member && !asking[m.ID] {
					asking[m.ID] = true
					s.observers.Go(func() { ask(m.ID) })
				}
			}
		case a := <-answers:
			delete(asking, a.id)
			if a.info != nil {
				peers[a.id] = peerFunctions{names: a.info.GetFunctions()}
			} else if last, ok := peers[a.id]; ok {
				// The last answer is kept, because the member will most likely return with the same program.
				peers[a.id] = peerFunctions{names: last.names, down: true}
			}
		}
		s.judgeFunctions(peers)
	}
}

// runningPeer returns the report of another member, or nil if it is down.
func (s *Storage) runningPeer(ctx context.Context, link MemberLink, id string) (info *v1.StorageInfoResponse) {
	ctx, cancel := context.WithTimeout(ctx, askFunctionsTime)
	defer cancel()
	err := link.OnMember(ctx, s.opts.ReplicaSet, id, func(ctx context.Context, c v1.StorageServiceClient) (err error) {
		info, err = c.StorageInfo(ctx, &v1.StorageInfoRequest{})
		return err
	})
	// A member whose engine has failed applies nothing more, so it is no reason to refuse a function.
	if err != nil || engine.State(info.GetEngineState()) == engine.Failed {
		return nil
	}
	return info
}
