package search_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
)

// sealedIBM is an envelope whose base64 is "IBMA".
var sealedIBM = envelope.Marshal([]string{envelope.Encryption}, []byte{0x20, 0x13, 0x00}, nil)

func forIBM() *v1.TaskFilter { return &v1.TaskFilter{PayloadContains: "ibm", Kinds: []string{"k"}} }

// addCustomers adds tasks in fives. Of each, forIBM matches one and cannot read two. It returns the IDs of the matches.
func addCustomers(f *matchingtest.Fixture, fives int, change func(i int, s *v1.TaskSpec)) (matches []string) {
	f.AddSpecs(5*fives, func(i int, s *v1.TaskSpec) {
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
	matchingtest.WithUpdates(t, &v1.QueueConfig{Partitions: 3}, func(f *matchingtest.Fixture) {
		want := addCustomers(f, 40, delayHalf)
		for _, req := range []*v1.ListTasksRequest{{PageSize: 1000}, {PageSize: 3}, {PageSize: 3, Reverse: true}, {PageSize: 10, ScanLimit: 7}} {
			req.Filter = forIBM()
			var got []string
			var unreadable int64
			var page *v1.ListTasksResponse
			for page == nil || page.NextPageToken != "" {
				page = f.ListPage(req, page.GetNextPageToken())
				got = append(got, matchingtest.ListedIDs(page.Tasks)...)
				unreadable += page.GetUnreadablePayloads()
			}
			require.ElementsMatch(f, want, got)
			require.EqualValues(f, 80, unreadable, "%v", req)
		}
		require.Nil(f, f.ListPage(&v1.ListTasksRequest{PageSize: 10}, "").UnreadablePayloads)
	})
}

// searchCounting returns the IDs and the unreadable payloads of all pages.
func searchCounting(f *matchingtest.Fixture, req *v1.SearchTasksRequest) (ids []string, unreadable int64) {
	req.Namespace = "default"
	for {
		page, err := f.SearchTasks(f.Ctx, req)
		require.NoError(f, err)
		ids = append(ids, matchingtest.ListedIDs(page.Tasks)...)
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
		matchingtest.WithEnds(t, matchingtest.Keeping(partitions), func(f *matchingtest.Fixture) {
			var want []string
			for range rounds {
				time.Sleep(time.Second)
				want = append(want, addCustomers(f, 20, nil)...)
				f.Complete("q", f.Poll("q", 7, time.Second, time.Hour)...)
			}
			got, unreadable := searchCounting(f, &v1.SearchTasksRequest{Filter: forIBM(), PageSize: 13})
			require.ElementsMatch(f, want, got)
			require.EqualValues(f, 2*len(want), unreadable)

			got, unreadable = searchCounting(f, &v1.SearchTasksRequest{Text: "ibm", PageSize: 13})
			require.ElementsMatch(f, want, got)
			require.EqualValues(f, 3*len(want), unreadable)

			got, unreadable = searchCounting(f, &v1.SearchTasksRequest{Text: "other", PageSize: 1000})
			require.Len(f, got, len(want), "they are found by their kind")
			require.EqualValues(f, 2*len(want), unreadable)
		})
	}
}

func TestErrorGroups_countTheUnreadablePayloadsOfFailedTasksOnce(t *testing.T) {
	matchingtest.WithUpdates(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
		unreadableIn := func(queue string) []int64 {
			resp, err := f.ListErrorGroups(f.Ctx, &v1.ListErrorGroupsRequest{Namespace: "default", Queue: queue, Filter: forIBM()})
			require.NoError(f, err)
			return []int64{resp.Tasks, resp.GetUnreadablePayloads()}
		}
		addCustomers(f, 3, nil)
		f.KillReady(map[string]int{})
		addCustomers(f, 2, nil)
		require.Len(f, f.Poll("q", 5, time.Second, time.Hour), 5)
		require.Equal(f, []int64{3, 6}, unreadableIn("q"), "ready and leased tasks have not failed")

		f.CreateWith("source", &v1.QueueConfig{Partitions: 1, DeadLetterQueue: "other"})
		for range 2 {
			task := matchingtest.Spec(string(sealedIBM))
			f.Add("source", task)
			f.FailTask("source", &v1.FailTasksRequest_Failure{LeaseToken: f.Poll("source", 1, time.Second, time.Hour)[0].LeaseToken, NotRetryable: true})
		}
		time.Sleep(5 * time.Second)
		f.FailTask("other", &v1.FailTasksRequest_Failure{LeaseToken: f.Poll("other", 1, time.Second, time.Hour)[0].LeaseToken, NotRetryable: true})
		require.Equal(f, []int64{0, 2}, unreadableIn("other"), "one letter waits, and one has died again")
	})
}

func TestUpdateTasks_leavesUnreadablePayloadsAloneAndCountsThem(t *testing.T) {
	// A removal goes through the held tasks of groups twice.
	inGroups := func(i int, s *v1.TaskSpec) { s.Key = string(rune('a' + i%3)) }
	for _, req := range []*matchingtest.TaskUpdate{{Action: matchingtest.DoCancel}, {Action: matchingtest.DoCancel, DryRun: true}, {Action: matchingtest.DoDrop}, {Action: matchingtest.DoPriority, Priority: 1}} {
		matchingtest.WithUpdates(t, &v1.QueueConfig{Partitions: 2, Ordered: true}, func(f *matchingtest.Fixture) {
			addCustomers(f, 10, inGroups)
			req.Filter = forIBM()
			op := f.EndOf(f.StartUpdate(req))
			require.Equal(f, []int64{10, 0, 20}, []int64{op.Changed, op.Skipped, op.GetUnreadablePayloads()}, "%v", req)
		})
	}
}

func TestUpdateTasks_anIDDoesNotSelectAPayloadThatTheFilterCannotRead(t *testing.T) {
	matchingtest.WithUpdates(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
		specs := f.AddSpecs(2, func(_ int, s *v1.TaskSpec) { s.Payload = sealedIBM })
		op := f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoCancel, Ids: []string{specs[0].Id}, Filter: forIBM()}))
		require.Equal(f, []int64{0, 1}, []int64{op.Changed, op.GetUnreadablePayloads()})
	})
}

func TestUpdateTasks_countsEachUnreadablePayloadOnceWhileOwnersDie(t *testing.T) {
	matchingtest.InBubble(t, func(t *testing.T) {
		c := matchingtest.NewMortalCluster(t)
		rng := rand.New(rand.NewPCG(1, 2))
		c.Nodes[0].CreateWith("q", &v1.QueueConfig{Partitions: 3})
		addCustomers(c.Nodes[0].Fixture, 150, nil)
		id := c.Nodes[0].StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoCancel, Filter: forIBM(), RateLimit: 8})
		for round := range 4 {
			require.Nil(t, c.Nodes[0].Operation(id).GetEndedAt(), "round %d would test nothing", round)
			c.Kill(round, rng)
		}
		op := c.Nodes[0].EndOf(id)
		require.Equal(t, []int64{150, 300}, []int64{op.Changed, op.GetUnreadablePayloads()})
	})
}

func TestFilters_matchNoEnvelopeAndClaimNoCountBeforeTheUpgradeIsFinished(t *testing.T) {
	matchingtest.InBubble(t, func(t *testing.T) {
		gate := &feature.Gate{}
		gate.Raise(feature.Fifth)
		f := matchingtest.TimelessFixture(t, matching.Options{Router: matchingtest.NewStore(t, ""), Level: gate})
		f.CreateWith("q", &v1.QueueConfig{Partitions: 1})
		want := addCustomers(f, 10, nil)

		list := f.ListPage(&v1.ListTasksRequest{Filter: forIBM(), PageSize: 100}, "")
		require.ElementsMatch(t, want, matchingtest.ListedIDs(list.Tasks))
		require.Nil(t, list.UnreadablePayloads)
		found, err := f.SearchTasks(f.Ctx, &v1.SearchTasksRequest{Namespace: "default", Text: "ibm", PageSize: 100})
		require.NoError(t, err)
		require.ElementsMatch(t, want, matchingtest.ListedIDs(found.Tasks))
		require.Nil(t, found.UnreadablePayloads)

		id := f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoCancel, Filter: forIBM(), RateLimit: 1})
		time.Sleep(3 * time.Second)
		require.Nil(t, f.Operation(id).EndedAt)
		gate.Raise(feature.Sixth)
		op := f.EndOf(id)
		require.EqualValues(t, 10, op.Changed)
		require.Nil(t, op.UnreadablePayloads, "it has not counted from its start")
	})
}
