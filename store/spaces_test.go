package store_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
	"github.com/switchyard-dev/switchyard/server"
	"github.com/switchyard-dev/switchyard/store"
	"github.com/switchyard-dev/switchyard/store/space"
)

type seat struct{ Hall, ID, Guest int }

type seatV2 struct {
	Hall, ID, Guest int
	Note            string `space:",since=2"`
}

// program is one release of a program with a space of seats.
type program[T any] struct {
	*space.Schema
	seats *space.Space[T]
	put   *space.Func[[]T, T] // replaces rows of a hall, and returns the last one as it is stored
}

func release[T any](version int, indexes ...space.Option) program[T] {
	schema := space.NewSchema("theatre", version)
	seats := space.New[T](schema, "seat", append(indexes, space.Key("Hall", "ID"), space.ShardBy("Hall"))...)
	return program[T]{schema, seats, space.NewWrite(schema, "put", 1, func(tx *space.Tx, rows []T) (last T, err error) {
		for _, last = range rows {
			err = errors.Join(err, seats.In(tx).Replace(last))
		}
		if err != nil {
			return last, err
		}
		return seats.In(tx).Upsert(last)
	})}
}

func TestSpaces_membersWithOldAndNewProgramsWriteTheSameRows(t *testing.T) {
	old, upgraded := release[seat](1), release[seatV2](2, space.Index("note", "Note", "Guest"))
	c := newCluster(t)
	for name, schema := range map[string]*space.Schema{"old": old.Schema, "new": upgraded.Schema} {
		c.register = schema.Register
		c.add(name, func(config *server.Config) { config.Cluster.ReplicaSet = "one" })
	}
	c.operate("the store is made", func(ctx context.Context, o v1.ClusterServiceClient) error {
		_, err := o.BootstrapCluster(ctx, &v1.BootstrapClusterRequest{Members: 2})
		return err
	})
	client, ctx := c.dial(store.Options{}), testContext(t)
	put := func(guest int) {
		_, err := old.put.Call(ctx, client, store.Key(1), []seat{{1, guest, guest}, {1, 1, guest}}, store.RequestID(fmt.Sprint(guest)))
		require.NoError(t, err)
	}
	require.NoError(t, old.Migrate(ctx, client))
	put(2)
	require.NoError(t, upgraded.Migrate(ctx, client))
	require.NoError(t, upgraded.seats.With(store.RequestID("note")).Replace(ctx, client, seatV2{1, 1, 0, "aisle"}))
	put(3)
	page, err := upgraded.seats.Select(ctx, client, space.Query{Index: "note"})
	require.NoError(t, err)
	require.Equal(t, []seatV2{{1, 2, 2, ""}, {1, 3, 3, ""}, {1, 1, 3, "aisle"}}, page.Rows)
	// Neither of two members can outvote the other, so a difference would last.
	c.operate("both members have the same rows", func(ctx context.Context, o v1.ClusterServiceClient) error {
		stream, err := o.CheckStore(ctx, &v1.CheckStoreRequest{Deep: true})
		for r := new(v1.CheckStoreResponse); err == nil && !r.GetSummary().GetOk(); {
			if r, err = stream.Recv(); len(r.GetFindings()) > 0 {
				return fmt.Errorf("%v", r.GetFindings())
			}
		}
		return err
	})
}

func TestSpaces_aHalfBuiltIndexSurvivesARestartADoublingAndMoves(t *testing.T) {
	tier.Declare(t, tier.CI)
	const halls, perHall = 8, 50
	old, indexed := release[seat](1), release[seat](2, space.Unique("guest", "Guest", "Hall"))
	c := newCluster(t)
	c.register = old.Register
	c.add("one", func(config *server.Config) { config.BucketCount = 1 })
	c.bootstrap(1)
	client, ctx := c.dial(store.Options{}), testContext(t)
	require.NoError(t, old.Migrate(ctx, client))
	for hall := range halls {
		var rows []seat
		for id := range perHall {
			rows = append(rows, seat{hall, id, id})
		}
		_, err := old.put.Call(ctx, client, store.Key(hall), rows)
		require.NoError(t, err)
	}
	// The build stops at this duplicate, one step after it has indexed the other row.
	require.NoError(t, old.seats.Insert(ctx, client, seat{5, perHall, 1}))
	require.ErrorIs(t, indexed.Migrate(ctx, client), space.ErrDuplicate)
	_, err := indexed.seats.Select(ctx, client, space.Query{Index: "guest"})
	require.ErrorIs(t, err, space.ErrSchema)
	first, err := old.seats.Select(ctx, client, space.Query{Limit: perHall + 1})
	require.NoError(t, err)

	c.operate("the split begins", func(ctx context.Context, o v1.ClusterServiceClient) error {
		_, err := o.StartBucketSplit(ctx, &v1.StartBucketSplitRequest{})
		return err
	})
	_, err = old.seats.Delete(ctx, client, 5, perHall)
	require.NoError(t, err)
	for hall := range halls { // before and after the position of the build
		require.NoError(t, old.seats.Replace(ctx, client, seat{hall, 0, perHall}))
	}
	require.ErrorContains(t, indexed.Migrate(ctx, client), "split finish")
	config := c.configs["one"]
	c.stops["one"]()
	config.BucketCount = 2
	c.start(config)
	c.operate("the split ends", func(ctx context.Context, o v1.ClusterServiceClient) error {
		_, err := o.FinishBucketSplit(ctx, &v1.FinishBucketSplitRequest{})
		return err
	})
	c.add("two", func(config *server.Config) { config.BucketCount = 2 })
	c.extend("two")

	require.NoError(t, indexed.Migrate(ctx, client))
	n := 0
	for row, err := range indexed.seats.All(ctx, client, space.Query{Index: "guest", MaxExamined: 30}) {
		require.NoError(t, err)
		guest := n/halls + 1
		require.Equal(t, seat{n % halls, guest % perHall, guest}, row)
		n++
	}
	require.Equal(t, halls*perHall, n)
	second, err := old.seats.Select(ctx, client, space.Query{After: first.Next, Limit: 1})
	require.NoError(t, err)
	require.Equal(t, []seat{{1, 1, 1}}, second.Rows)
	require.Equal(t, space.Cost{Calls: 2, Buckets: 2, Examined: 2}, second.Cost)

	var more []seat
	for hall := range halls {
		more = append(more, seat{hall, -1, -1})
	}
	require.NoError(t, old.seats.InsertMany(ctx, client, more))
	n, err = old.seats.Count(ctx, client, space.Query{MaxExamined: 30})
	require.NoError(t, err)
	require.Equal(t, halls*perHall+halls, n)
}

func BenchmarkSpaces(b *testing.B) {
	p := release[seat](1, space.Index("guest", "Guest"))
	c := newCluster(b)
	c.add("one", func(config *server.Config) { config.BucketCount = 3000 })
	c.bootstrap(1)
	client, ctx := c.dial(store.Options{}), b.Context()
	require.NoError(b, p.Migrate(ctx, client))
	for i := range 10_000 {
		require.NoError(b, p.seats.Insert(ctx, client, seat{i, i, i}))
	}
	measure := func(name string, do func(i int) (any, error)) {
		b.Run(name, func(b *testing.B) {
			for i := 0; b.Loop(); i++ {
				_, err := do(i % 9000)
				require.NoError(b, err)
			}
		})
	}
	measure("get", func(i int) (any, error) { return p.seats.Get(ctx, client, i, i) })
	measure("update", func(i int) (any, error) { return p.seats.Update(ctx, client, []any{i, i}, space.Add("Guest", 1)) })
	measure("select 100 of 3000 buckets", func(i int) (any, error) {
		return p.seats.Select(ctx, client, space.Query{Index: "guest", Where: space.Where{space.Ge("Guest", i)}})
	})
}
