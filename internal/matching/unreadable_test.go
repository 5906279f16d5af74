package matching

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
)

// sealedIBM is an envelope whose base64 is "IBMA".
var sealedIBM = envelope.Marshal([]string{envelope.Encryption}, []byte{0x20, 0x13, 0x00}, nil)

func forIBM() *v1.TaskFilter { return &v1.TaskFilter{PayloadContains: "ibm", Kinds: []string{"k"}} }

// addCustomers adds tasks in fives. Of each, forIBM matches one and cannot read two. It returns the IDs of the matches.
func (f *fixture) addCustomers(fives int, change func(i int, s *v1.TaskSpec)) (matches []string) {
	f.addSpecs(5*fives, func(i int, s *v1.TaskSpec) {
		switch i % 5 {
		case 0:
			s.Payload = []byte("for IBM")
			matches = append(matches, s.Id)
		case 1, 2:
			s.Payload = sealedIBM
		case 3:
			s.Payload = sealedIBM
			s.Kind = "other"
		}
		if change != nil {
			change(i, s)
		}
	})
	return matches
}

func delayHalf(i int, s *v1.TaskSpec) {
	if i%2 == 0 {
		s.Delay = durationpb.New(time.Hour)
	}
}

func TestListTasks_countsEachUnreadablePayloadOnOnePage(t *testing.T) {
	withUpdates(t, &v1.QueueConfig{Partitions: 3}, func(f *fixture) {
		want := f.addCustomers(40, delayHalf)
		for _, req := range []*v1.ListTasksRequest{{PageSize: 1000}, {PageSize: 3}, {PageSize: 3, Reverse: true}, {PageSize: 10, ScanLimit: 7}} {
			req.Filter = forIBM()
			var got []string
			var unreadable int64
			var page *v1.ListTasksResponse
			for page == nil || page.NextPageToken != "" {
				page = f.listPage(req, page.GetNextPageToken())
				got = append(got, listedIDs(page.Tasks)...)
				unreadable += page.GetUnreadablePayloads()
			}
			require.ElementsMatch(f, want, got)
			require.EqualValues(f, 80, unreadable, "%v", req)
		}
		require.Nil(f, f.listPage(&v1.ListTasksRequest{PageSize: 10}, "").UnreadablePayloads)
	})
}

// searchCounting returns the IDs and the unreadable payloads of all pages.
func (f *fixture) searchCounting(req *v1.SearchTasksRequest) (ids []string, unreadable int64) {
	req.Namespace = "default"
	for {
		page, err := f.SearchTasks(f.ctx, req)
		require.NoError(f, err)
		ids = append(ids, listedIDs(page.Tasks)...)
		unreadable += page.GetUnreadablePayloads()
		req.PageToken = page.NextPageToken
		if req.PageToken == "" {
			return ids, unreadable
		}
	}
}

func TestSearchTasks_countsEachUnreadablePayloadOnOnePage(t *testing.T) {
	// A token has no room for the cursors of 90 partitions. One partition gets a backlog whose front is listed last.
	for partitions, rounds := range map[int32]int{1: 30, 4: 5, 90: 5} {
		withEnds(t, keeping(partitions), func(f *fixture) {
			var want []string
			for range rounds {
				time.Sleep(time.Second)
				want = append(want, f.addCustomers(20, nil)...)
				f.complete("q", f.poll("q", 7, time.Second, time.Hour)...)
			}
			got, unreadable := f.searchCounting(&v1.SearchTasksRequest{Filter: forIBM(), PageSize: 13})
			require.ElementsMatch(f, want, got)
			require.EqualValues(f, 2*len(want), unreadable)

			got, unreadable = f.searchCounting(&v1.SearchTasksRequest{Text: "ibm", PageSize: 13})
			require.ElementsMatch(f, want, got)
			require.EqualValues(f, 3*len(want), unreadable)

			got, unreadable = f.searchCounting(&v1.SearchTasksRequest{Text: "other", PageSize: 1000})
			require.Len(f, got, len(want), "they are found by their kind")
			require.EqualValues(f, 2*len(want), unreadable)
		})
	}
}

func TestErrorGroups_countTheUnreadablePayloadsOfFailedTasksOnce(t *testing.T) {
	withUpdates(t, &v1.QueueConfig{Partitions: 1}, func(f *fixture) {
		unreadableIn := func(queue string) []int64 {
			resp, err := f.ListErrorGroups(f.ctx, &v1.ListErrorGroupsRequest{Namespace: "default", Queue: queue, Filter: forIBM()})
			require.NoError(f, err)
			return []int64{resp.Tasks, resp.GetUnreadablePayloads()}
		}
		f.addCustomers(3, nil)
		f.killReady(map[string]int{})
		f.addCustomers(2, nil)
		require.Len(f, f.poll("q", 5, time.Second, time.Hour), 5)
		require.Equal(f, []int64{3, 6}, unreadableIn("q"), "ready and leased tasks have not failed")

		f.createWith("source", &v1.QueueConfig{Partitions: 1, DeadLetterQueue: "other"})
		for range 2 {
			task := spec(string(sealedIBM))
			f.add("source", task)
			f.fail("source", &v1.FailTasksRequest_Failure{LeaseToken: f.poll("source", 1, time.Second, time.Hour)[0].LeaseToken, NotRetryable: true})
		}
		time.Sleep(5 * time.Second)
		f.fail("other", &v1.FailTasksRequest_Failure{LeaseToken: f.poll("other", 1, time.Second, time.Hour)[0].LeaseToken, NotRetryable: true})
		require.Equal(f, []int64{0, 2}, unreadableIn("other"), "one letter waits, and one has died again")
	})
}

func TestUpdateTasks_leavesUnreadablePayloadsAloneAndCountsThem(t *testing.T) {
	// A removal goes through the held tasks of groups twice.
	inGroups := func(i int, s *v1.TaskSpec) { s.Key = string(rune('a' + i%3)) }
	for _, req := range []*taskUpdate{{Action: doCancel}, {Action: doCancel, DryRun: true}, {Action: doDrop}, {Action: doPriority, Priority: 1}} {
		withUpdates(t, &v1.QueueConfig{Partitions: 2, Ordered: true}, func(f *fixture) {
			f.addCustomers(10, inGroups)
			req.Filter = forIBM()
			op := f.endOf(f.startUpdate(req))
			require.Equal(f, []int64{10, 0, 20}, []int64{op.Changed, op.Skipped, op.GetUnreadablePayloads()}, "%v", req)
		})
	}
}

func TestUpdateTasks_anIDDoesNotSelectAPayloadThatTheFilterCannotRead(t *testing.T) {
	withUpdates(t, &v1.QueueConfig{Partitions: 1}, func(f *fixture) {
		specs := f.addSpecs(2, func(_ int, s *v1.TaskSpec) { s.Payload = sealedIBM })
		op := f.endOf(f.startUpdate(&taskUpdate{Action: doCancel, Ids: []string{specs[0].Id}, Filter: forIBM()}))
		require.Equal(f, []int64{0, 1}, []int64{op.Changed, op.GetUnreadablePayloads()})
	})
}

func TestUpdateTasks_countsEachUnreadablePayloadOnceWhileOwnersDie(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newMortalCluster(t)
		rng := rand.New(rand.NewPCG(1, 2))
		c.nodes[0].createWith("q", &v1.QueueConfig{Partitions: 3})
		c.nodes[0].addCustomers(150, nil)
		id := c.nodes[0].startUpdate(&taskUpdate{Action: doCancel, Filter: forIBM(), RateLimit: 8})
		for round := range 4 {
			require.Nil(t, c.nodes[0].operation(id).GetEndedAt(), "round %d would test nothing", round)
			c.kill(round, rng)
		}
		op := c.nodes[0].endOf(id)
		require.Equal(t, []int64{150, 300}, []int64{op.Changed, op.GetUnreadablePayloads()})
	})
}

func TestFilters_matchNoEnvelopeAndClaimNoCountBeforeTheUpgradeIsFinished(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		gate := &feature.Gate{}
		gate.Raise(feature.Fifth)
		f := timelessFixture(t, Options{Router: newStore(t, ""), Level: gate})
		f.createWith("q", &v1.QueueConfig{Partitions: 1})
		want := f.addCustomers(10, nil)

		list := f.listPage(&v1.ListTasksRequest{Filter: forIBM(), PageSize: 100}, "")
		require.ElementsMatch(t, want, listedIDs(list.Tasks))
		require.Nil(t, list.UnreadablePayloads)
		found, err := f.SearchTasks(f.ctx, &v1.SearchTasksRequest{Namespace: "default", Text: "ibm", PageSize: 100})
		require.NoError(t, err)
		require.ElementsMatch(t, want, listedIDs(found.Tasks))
		require.Nil(t, found.UnreadablePayloads)

		id := f.startUpdate(&taskUpdate{Action: doCancel, Filter: forIBM(), RateLimit: 1})
		time.Sleep(3 * time.Second)
		require.Nil(t, f.operation(id).EndedAt)
		gate.Raise(feature.Sixth)
		op := f.endOf(id)
		require.EqualValues(t, 10, op.Changed)
		require.Nil(t, op.UnreadablePayloads, "it has not counted from its start")
	})
}
