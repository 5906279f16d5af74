package raftrpc

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func TestGroup_entriesOfAllSizesReachEveryMember(t *testing.T) {
	a, b, c := start(t, "a", "c1", nil), start(t, "b", "", nil), start(t, "c", "", nil)
	a.lead(t)
	a.add(t, b)
	a.add(t, c)
	var total uint64
	sizes := []int{0, 1, 300, messageBytes, messageBytes + 1, 3*messageBytes + 5, requestBytes + 100}
	for _, size := range sizes {
		a.apply(t, make([]byte, size))
		total += uint64(size)
	}
	// Many at once make requests that are cut short.
	var waiting []raft.ApplyFuture
	for range 40 {
		waiting = append(waiting, a.raft.Load().Apply(make([]byte, messageBytes), 0))
		total += messageBytes
	}
	for _, f := range waiting {
		if err := f.Error(); err != nil {
			t.Fatal(err)
		}
	}
	for _, n := range []*node{a, b, c} {
		await.True(t, "member "+n.id+" has everything", func() bool {
			count, bytes := n.fsm.read()
			return count == uint64(len(sizes)+40) && bytes == total
		})
		if id := n.ClusterID(); id != "c1" {
			t.Errorf("member %s believes to be in cluster %q", n.id, id)
		}
	}
	await.True(t, "the master knows what the others have", func() bool {
		last, term := a.raft.Load().LastIndex(), a.raft.Load().CurrentTerm()
		mb, _ := a.t.Progress("b", term)
		mc, seen := a.t.Progress("c", term)
		return mb == last && mc == last && !seen.IsZero()
	})
}

func TestGroup_aMemberWithoutTheLogGetsASnapshot(t *testing.T) {
	a, b := start(t, "a", "c1", nil), start(t, "b", "", nil)
	a.lead(t)
	for range 20 {
		a.apply(t, []byte("x"))
	}
	if err := a.raft.Load().Snapshot().Error(); err != nil {
		t.Fatal(err)
	}
	a.apply(t, []byte("x"))
	a.add(t, b)
	await.True(t, "the new member has everything", func() bool { n, _ := b.fsm.read(); return n == 21 })
	sent, _ := a.t.Snapshots()
	_, received := b.t.Snapshots()
	if sent != 1 || received != 1 || b.installed.Load() != 1 {
		t.Errorf("%d snapshots sent, %d received, %d installed; want one each", sent, received, b.installed.Load())
	}
}

// TestMessages_ofAMasterThatKnewAnEarlierMemberAreRefused: who lost its data lost its
// promises, and must not be taken for the member that made them.
func TestMessages_ofAMasterThatKnewAnEarlierMemberAreRefused(t *testing.T) {
	a, b := bare(t, "a#1", "c1", nil), bare(t, "b#2", "c1", nil)
	for name, send := range map[string]func(id raft.ServerID) error{
		"heartbeat": func(id raft.ServerID) error { return a.t.Heartbeat(string(id), b.t.Address(), 1) },
		"vote": func(id raft.ServerID) error {
			return a.t.RequestVote(id, b.t.LocalAddr(), &raft.RequestVoteRequest{Term: 2}, new(raft.RequestVoteResponse))
		},
		"pre-vote": func(id raft.ServerID) error {
			return a.t.RequestPreVote(id, b.t.LocalAddr(), &raft.RequestPreVoteRequest{Term: 2}, new(raft.RequestPreVoteResponse))
		},
		"hand-over": func(id raft.ServerID) error {
			return a.t.TimeoutNow(id, b.t.LocalAddr(), new(raft.TimeoutNowRequest), new(raft.TimeoutNowResponse))
		},
		"entries": func(id raft.ServerID) error {
			return a.t.AppendEntries(id, b.t.LocalAddr(), &raft.AppendEntriesRequest{Term: 1, LeaderCommitIndex: 1}, new(raft.AppendEntriesResponse))
		},
		"snapshot": func(id raft.ServerID) error {
			return a.t.InstallSnapshot(id, b.t.LocalAddr(), &raft.InstallSnapshotRequest{Term: 1, LastLogIndex: 1}, new(raft.InstallSnapshotResponse), bytes.NewReader(nil))
		},
	} {
		if err := send("b#1"); status.Code(err) != codes.FailedPrecondition {
			t.Errorf("%s for an earlier member of the name: %v", name, err)
		}
	}
	if got, _, err := a.t.Identify("b", b.t.Address()); err != nil || got != "b#2" {
		t.Errorf("it says that it is %q, %v", got, err)
	}
}

// TestKeepOut_neitherAsksNorAnswers, in whatever way members talk to each other.
func TestKeepOut_neitherAsksNorAnswers(t *testing.T) {
	a, b := bare(t, "a#1", "c1", nil), bare(t, "b#2", "c1", nil)
	send := func(from, to *node) map[string]error {
		_, _, identify := from.t.Identify(to.t.ID(), to.t.Address())
		return map[string]error{
			"heartbeat": from.t.Heartbeat(to.id, to.t.Address(), 1),
			"pre-vote":  from.t.RequestPreVote(raft.ServerID(to.id), to.t.LocalAddr(), &raft.RequestPreVoteRequest{Term: 2}, new(raft.RequestPreVoteResponse)),
			"identify":  identify,
		}
	}
	why := errors.New("its name is taken")
	a.t.KeepOut(why)
	for what, err := range send(a, b) {
		if what != "identify" && !errors.Is(err, why) {
			t.Errorf("%s of a member that keeps out: %v", what, err)
		}
	}
	for what, err := range send(b, a) {
		if err == nil {
			t.Errorf("%s was answered by a member that keeps out", what)
		}
	}
	a.t.KeepOut(nil)
	if err := send(b, a)["pre-vote"]; err != nil {
		t.Errorf("it still keeps out: %v", err)
	}
}

// TestNamesake_tellsACopyFromAnotherMember: two nodes of one name run on the same data only if they have the same
// identity, and of two that both keep out neither learns it.
func TestNamesake_tellsACopyFromAnotherMember(t *testing.T) {
	original, copied, other := bare(t, "a#1", "c1", nil), bare(t, "a#1", "c1", nil), bare(t, "a#2", "c1", nil)
	copied.t.KeepOut(errors.New("its name is taken"))
	for _, c := range []struct {
		of   *node
		same bool
	}{{original, true}, {other, false}} {
		if same, err := copied.t.Namesake(t.Context(), c.of.t.Address()); err != nil || same != c.same {
			t.Errorf("member %s is the same: %v, %v", c.of.id, same, err)
		}
	}
	if same, err := original.t.Namesake(t.Context(), copied.t.Address()); same || status.Code(err) != codes.FailedPrecondition {
		t.Errorf("a member that keeps out says that it is the same: %v, %v", same, err)
	}
}

// TestMessages_ofAnotherGroupAreRefused: a member that has data keeps it, whoever makes a new
// group with it.
func TestMessages_ofAnotherGroupAreRefused(t *testing.T) {
	a, b := bare(t, "a#1", "c1", func(o *Options) { o.HeartbeatTimeout = 50 * time.Millisecond }), bare(t, "b#2", "c1", nil)
	newer, old := "new", "old"
	a.group.Store(&newer)
	if err := a.t.Heartbeat("b#2", b.t.Address(), 1); status.Code(err) == codes.FailedPrecondition {
		t.Errorf("a member without data refuses a group: %v", err)
	}
	b.group.Store(&old)
	if err := a.t.Heartbeat("b#2", b.t.Address(), 1); status.Code(err) != codes.FailedPrecondition {
		t.Errorf("a member with data takes a message of another group: %v", err)
	}
	if _, group, err := a.t.Identify("b", b.t.Address()); err != nil || group != "old" {
		t.Errorf("it says that it has the data of %q, %v", group, err)
	}
}

// call sends a heartbeat as anybody could.
func heartbeat(t *testing.T, n *node, sender *v1.RaftSender) error {
	t.Helper()
	c, err := grpc.NewClient(n.t.Address(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_, err = v1.NewRaftServiceClient(c).Heartbeat(context.Background(), &v1.HeartbeatRequest{Sender: sender, Term: 0})
	return err
}

func TestServer_refusesWhatIsNotForIt(t *testing.T) {
	n := start(t, "b", "c1", nil)
	good := func() *v1.RaftSender {
		return &v1.RaftSender{ClusterId: "c1", ReplicaSet: "set-1", From: "a", To: "b"}
	}
	if err := heartbeat(t, n, good()); err != nil {
		t.Fatalf("a good message is refused: %v", err)
	}
	for name, spoil := range map[string]func(*v1.RaftSender){
		"another cluster":     func(s *v1.RaftSender) { s.ClusterId = "c2" },
		"another replica set": func(s *v1.RaftSender) { s.ReplicaSet = "set-2" },
		"share an address":    func(s *v1.RaftSender) { s.To = "x" },
		"the same name":       func(s *v1.RaftSender) { s.From = "b" },
		"nobody":              func(s *v1.RaftSender) { s.From = "" },
	} {
		s := good()
		spoil(s)
		if err := heartbeat(t, n, s); status.Code(err) != codes.FailedPrecondition {
			t.Errorf("a message of %s: %v", name, err)
		}
	}
	if err := heartbeat(t, n, nil); status.Code(err) != codes.FailedPrecondition {
		t.Errorf("a message without a sender: %v", err)
	}
}

func TestServer_refusesAHeartbeatAfterRaftHasShutDown(t *testing.T) {
	n := start(t, "b", "c1", nil)
	beat := *n.t.beat.Load()
	n.t.SetHeartbeatHandler(func(rpc raft.RPC) {
		n.raft.Load().Shutdown()
		beat(rpc)
	})
	// The handler gets only the heartbeats of a master that the member already follows.
	await.True(t, "a heartbeat is refused", func() bool {
		return status.Code(heartbeat(t, n, &v1.RaftSender{ClusterId: "c1", ReplicaSet: "set-1", From: "a", To: "b"})) == codes.Unavailable
	})
}

func TestTransport_afterCloseNothingGoes(t *testing.T) {
	a, b := bare(t, "a", "c1", nil), bare(t, "b", "c1", nil)
	if err := a.t.Close(); err != nil {
		t.Fatal(err)
	}
	if err := a.t.Heartbeat("b", b.t.Address(), 1); err == nil {
		t.Error("a closed transport sent a heartbeat")
	}
	if err := b.t.Heartbeat("a", a.t.Address(), 1); status.Code(err) != codes.Unavailable {
		t.Errorf("a closed transport answered: %v", err)
	}
}
