package depth

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/partitiontest"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// store returns the rows of queues that have two partitions, the first with a leased and a dead task, and a sticky queue.
func store(t *testing.T, queues int) *partitiontest.Store {
	s := &partitiontest.Store{}
	put := func(key string, dead int64) {
		m := rows.NewMeta(1)
		m.Counts.Dead = dead
		require.NoError(t, s.Put(rows.SpaceMeta, []byte(key), m.Append(nil)))
	}
	for i := range queues {
		name := fmt.Sprintf("q%03d", i)
		row, err := proto.Marshal(&v1.StoredQueue{Namespace: "n", Name: name, Paused: i%2 == 0})
		require.NoError(t, err)
		require.NoError(t, s.Put(rows.SpaceQueues, []byte("n\x00"+name), append([]byte{rows.FormatV1}, row...)))
		put("n:"+name+":task", int64(i))
		put("n:"+name+":task/1", 1)
		put("n:"+name+":task@worker", 100)
	}
	return s
}

func TestRead_pages_of_any_size_have_all_queues_once(t *testing.T) {
	s := store(t, 150)
	for _, limit := range []int{0, 1, 7, 100, 100_000} {
		c, pages := census{}, 0
		for start := []byte(nil); pages == 0 || len(start) > 0; pages++ {
			result, err := read(s, readArgs(1, limit, start), 0)
			require.NoError(t, err)
			cost, next, err := c.page(result)
			require.NoError(t, err)
			require.Positive(t, cost)
			require.LessOrEqual(t, cost, max(limit, 1))
			start = next
		}
		require.Equal(t, limit == 100_000, pages == 1)
		require.Len(t, c.queues, 150)
		for i := range 150 {
			name := fmt.Sprintf("q%03d", i)
			require.Equal(t, queue{namespace: "n", name: name, exists: true, paused: i%2 == 0, dead: int64(i) + 1,
				polled: 1, known: 1, withTasks: 2, withIDs: 2, limits: Limits{-1, -1}}, c.get("n\x00"+name))
		}
	}
}

func TestPage_of_another_version_or_cut_short_is_refused(t *testing.T) {
	result, err := read(store(t, 2), readArgs(1, 100, nil), 0)
	require.NoError(t, err)
	for n := range result {
		_, _, err := (&census{}).page(result[:n])
		if n > 0 && err == nil {
			continue // it may end between two items
		}
		require.ErrorIs(t, err, rows.ErrCorrupt)
	}
	result[0]++
	_, _, err = (&census{}).page(result)
	require.ErrorIs(t, err, rows.ErrCorrupt)
	_, err = read(store(t, 2), append([]byte{keptVersion + 1}, readArgs(1, 100, nil)[1:]...), 0)
	require.ErrorIs(t, err, rows.ErrCorrupt)
}

func TestSummary_shows_the_queues_with_the_most_tasks_and_sums_up_the_others(t *testing.T) {
	all := func() *census {
		c := &census{}
		for _, q := range []queue{
			{name: "empty", exists: true},
			{name: "most", exists: true, ready: 5, dead: 5, oldest: 30},
			{name: "some", exists: true, leased: 4, oldest: 20},
			{name: "few", exists: true, ready: 1, delayed: 1, oldest: 10},
			{name: "paused", exists: true, paused: true, ready: 1, oldest: 5},
			{name: "deleted", ready: 1000, oldest: 1},
		} {
			c.put("n\x00"+q.name, &q)
		}
		return c
	}
	names := func(s summary) (names []string) {
		for _, q := range s.queues {
			names = append(names, q.name)
		}
		return names
	}
	s := all().summary(2)
	require.ElementsMatch(t, []string{"most", "some"}, names(s))
	require.Equal(t, 2, s.left)
	require.Equal(t, queue{namespace: OtherQueues, name: OtherQueues, ready: 2, delayed: 1, oldest: 10}, s.others)
	s = all().summary(0)
	require.Empty(t, s.queues)
	require.EqualValues(t, 7, s.others.ready)
	s = all().summary(5)
	require.Len(t, s.queues, 4, "an empty queue is not shown")
	require.Zero(t, s.left)
	s = (&census{}).summary(5)
	require.Empty(t, s.queues)
}

func TestJournal_names_what_was_written_or_says_that_it_cannot(t *testing.T) {
	j := newJournal()
	since := func(c cursor) (keys []string, complete bool) {
		result, err := j.changes(c.append([]byte{readVersion}))
		require.NoError(t, err)
		r := rows.Reader{Rest: result[17:]}
		for complete = r.Byte() == 1; len(r.Rest) > 0; {
			keys = append(keys, string(r.Bytes(int(r.U16()))))
		}
		return keys, complete
	}
	j.note([]byte("early"))
	start := j.last
	for i := range 2*journalKeys - 1 {
		j.note(fmt.Append(nil, i))
	}
	keys, complete := since(start)
	require.True(t, complete)
	require.Len(t, keys, 2*journalKeys-1)

	recent := j.last
	j.note([]byte("late"))
	j.note([]byte("late"))
	keys, complete = since(recent)
	require.True(t, complete)
	require.Equal(t, []string{"late"}, keys)
	_, complete = since(start)
	require.False(t, complete, "too long ago")
	_, complete = since(cursor{recent.journal + 1, recent.write})
	require.False(t, complete, "another member")
}

func TestCensus_keeps_every_field_of_a_queue(t *testing.T) {
	q := queue{"n", "q", true, true, 1, 2, 3, 4, 5, 6, 1 << 62, -8, 9, 10, 11, 12, rows.Use{Letters: true, Worked: true}, Limits{0.5, 0}, 13, 14}
	require.Equal(t, q, unpack("n\x00q", q.pack()))
}

func TestRead_has_kept_tasks_only_for_those_who_ask(t *testing.T) {
	s := store(t, 1)
	m := rows.NewMeta(1)
	m.Tagged, m.Kept = true, rows.KeptCounts{Tasks: 2, BodyBytes: 30}
	require.NoError(t, s.Put(rows.SpaceMeta, []byte("n:q000:task"), m.Append(nil)))
	m.Counts.Dead = 1
	require.NoError(t, s.Put(rows.SpaceMeta, []byte("n:q000:task/1"), m.Append(nil)))
	for version, want := range map[byte][]int64{keptVersion: {1, 4, 60}, readVersion: {1, 0, 0}} {
		result, err := read(s, append([]byte{version}, readArgs(1<<60, 100, nil)[1:]...), 0)
		require.NoError(t, err)
		var c census
		_, _, err = c.page(result)
		require.NoError(t, err)
		q := c.get("n\x00q000")
		require.Equal(t, want, []int64{q.dead, q.kept, q.keptBytes})
	}
}

func TestSummary_kept_tasks_displace_no_backlog(t *testing.T) {
	var c census
	c.put("n\x00waiting", &queue{exists: true, ready: 1})
	c.put("n\x00many", &queue{exists: true, kept: 100})
	c.put("n\x00few", &queue{exists: true, kept: 2, keptBytes: 30})
	require.Equal(t, "waiting", c.summary(1).queues[0].name)
	require.Equal(t, queue{namespace: OtherQueues, name: OtherQueues, kept: 2, keptBytes: 30}, c.summary(2).others)
}
