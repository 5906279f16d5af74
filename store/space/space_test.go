package space_test

import (
	"crypto/rand"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/store"
	"github.com/switchyard-dev/switchyard/store/space"
	"github.com/switchyard-dev/switchyard/store/storetest"
)

// client is shared by all tests and examples.
var client *store.Client

func TestMain(m *testing.M) {
	c, stop, err := storetest.Start(shop.Register, bank.Register)
	check(err)
	defer stop()
	client = c
	m.Run()
}

type item struct {
	Owner string
	ID    int
	Label string
	Stock uint8
}

// itemV2 has its new field in the middle.
type itemV2 struct {
	Owner string
	ID    int
	Note  string `space:",since=2"`
	Label string
	Stock uint8
}

var (
	byLabel = space.Unique("label", "Owner", "Label")
	byStock = space.Index("stock", "Stock", "Label")
)

func freshName() string { return "s" + rand.Text() }

func declare[T any](name string, version int, indexes ...space.Option) (*space.Schema, *space.Space[T]) {
	s := space.NewSchema(name, version)
	return s, space.New[T](s, "item", append(indexes, space.Key("Owner", "ID"), space.ShardBy("Owner"))...)
}

func migrated[T any](t testing.TB, name string, version int, indexes ...space.Option) *space.Space[T] {
	t.Helper()
	s, items := declare[T](name, version, indexes...)
	require.NoError(t, s.Migrate(t.Context(), client))
	return items
}

func all[T any](t *testing.T, s *space.Space[T], q space.Query) (rows []T) {
	t.Helper()
	for row, err := range s.All(t.Context(), client, q) {
		require.NoError(t, err)
		rows = append(rows, row)
	}
	return rows
}

func errOf[T any](_ T, err error) error { return err }

func TestSpace_changesRowsWithoutAFunction(t *testing.T) {
	items, ctx, key := migrated[item](t, freshName(), 1, byLabel), t.Context(), []any{"ann", 1}
	stock := func(row item, err error) int {
		t.Helper()
		require.NoError(t, err)
		return int(row.Stock)
	}
	require.Equal(t, 5, stock(items.Upsert(ctx, client, item{"ann", 1, "a", 5}, space.Add("Stock", 1))))
	require.Equal(t, 6, stock(items.Upsert(ctx, client, item{"ann", 1, "a", 5}, space.Add("Stock", 1))))
	require.ErrorIs(t, items.Insert(ctx, client, item{"ann", 1, "b", 0}), space.ErrDuplicate)
	once := items.With(store.RequestID(rand.Text()))
	for range 2 {
		require.Equal(t, 4, stock(once.Update(ctx, client, key, space.Add("Stock", -2))))
	}
	for _, bad := range []space.Change{
		space.Add("Stock", -5), space.Add("Stock", 252), space.Add("Label", 1), space.Set("Stock", 256), space.Set("ID", 2), {},
		space.Set("Label", strings.Repeat("x", 5000)), space.Set("Label", strings.Repeat("x", 1<<20)),
	} {
		require.ErrorIs(t, errOf(items.Update(ctx, client, key, bad)), space.ErrInvalid)
	}
	require.ErrorIs(t, errOf(items.Get(ctx, client, "ann")), space.ErrInvalid)
	require.Equal(t, 4, stock(items.With(store.Balanced).Get(ctx, client, "ann", uint8(1))))
	require.Equal(t, 4, stock(items.Delete(ctx, client, key...)))
	for _, err := range []error{errOf(items.Get(ctx, client, key...)), errOf(items.Delete(ctx, client, key...)), errOf(items.Update(ctx, client, key))} {
		require.ErrorIs(t, err, space.ErrNotFound)
	}
}

func TestSpace_keepsAllTypesOfFields(t *testing.T) {
	type row struct {
		Owner uuid.UUID
		ID    time.Time
		Price float32
		Count int8
		Maybe *string
		Parts map[string][]struct{ Raw []byte }
	}
	rows, ctx := migrated[row](t, freshName(), 1), t.Context()
	r := row{uuid.New(), time.Unix(5, 7).UTC(), 1.5, -127, new("\xff"), map[string][]struct{ Raw []byte }{"a": {{[]byte{0}}}}}
	require.NoError(t, rows.Insert(ctx, client, r))
	key := []any{r.Owner, r.ID.Local()}
	require.NoError(t, errOf(rows.Update(ctx, client, key, space.Add("Price", 1), space.Add("Count", -1))))
	for _, bad := range []space.Change{space.Add("Count", -1), space.Add("Price", 1e300), space.Set("Price", math.NaN())} {
		require.ErrorIs(t, errOf(rows.Update(ctx, client, key, bad)), space.ErrInvalid)
	}
	r.Price, r.Count = 2.5, -128
	require.Equal(t, []row{r}, all(t, rows, space.Query{Where: space.Where{space.Ne("Maybe", nil), space.Prefix("Maybe", "\xff"), space.Eq("Price", 2.5)}}))
}

func TestNew_refusesKeysThatCannotBeUniqueAcrossBuckets(t *testing.T) {
	for want, options := range map[string][]space.Option{
		"unique index label must contain": {space.Key("ID"), space.Unique("label", "Label")},
		"the primary key must contain":    {space.Key("ID"), space.ShardBy("Owner")},
		"one or more distinct fields":     {},
		`no field "Id"`:                   {space.Key("Id")},
	} {
		func() {
			defer func() { require.Contains(t, fmt.Sprint(recover()), want) }()
			space.New[item](space.NewSchema("s", 1), "item", options...)
		}()
	}
}

func TestRequestID_isRecognisedAcrossVersions(t *testing.T) {
	name, ctx, key := freshName(), t.Context(), []any{"ann", 1}
	insert, update := store.RequestID(rand.Text()), store.RequestID(rand.Text())
	old := migrated[item](t, name, 1)
	require.NoError(t, old.With(insert).Insert(ctx, client, item{"ann", 1, "a", 0}))
	require.NoError(t, errOf(old.With(update).Update(ctx, client, key, space.Add("Stock", 1))))
	items := migrated[itemV2](t, name, 2)
	require.NoError(t, items.With(insert).Insert(ctx, client, itemV2{"ann", 1, "", "a", 0}))
	row, err := items.With(update).Update(ctx, client, key, space.Add("Stock", 1))
	require.NoError(t, err)
	require.Equal(t, itemV2{"ann", 1, "", "a", 1}, row)
	for _, err := range []error{
		items.With(insert).Insert(ctx, client, itemV2{"ann", 1, "note", "a", 0}),
		errOf(items.With(update).Update(ctx, client, key, space.Add("Stock", 2))),
		errOf(items.With(update).Update(ctx, client, []any{"ann", 0}, space.Add("Stock", 1))),
	} {
		require.ErrorIs(t, err, store.RequestIDUsed)
	}
	require.Equal(t, []itemV2{row}, all(t, items, space.Query{}))
}

func TestSpace_theLargestRowCanStillBeChanged(t *testing.T) {
	name, ctx := freshName(), t.Context()
	items := migrated[item](t, name, 1)
	require.NoError(t, items.Insert(ctx, client, item{Label: strings.Repeat("\x00", 1<<19-10)}))
	v2 := migrated[itemV2](t, name, 2)
	require.ErrorIs(t, errOf(v2.Update(ctx, client, []any{"", 0}, space.Set("Note", "x"))), space.ErrInvalid)
	require.NoError(t, errOf(items.With(store.RequestID(rand.Text())).Update(ctx, client, []any{"", 0}, space.Add("Stock", 1))))
	require.NoError(t, errOf(v2.With(store.RequestID(rand.Text())).Delete(ctx, client, "", 0)))
}

func TestInsertMany_reportsEachRowThatFails(t *testing.T) {
	items, ctx := migrated[item](t, freshName(), 1, byLabel), t.Context()
	rows := []item{{"ann", 1, "a", 0}, {"ben", 1, "a", 0}, {"ann", 2, "a", 0}, {"ben", 2, strings.Repeat("x", 5000), 0}}
	var batch *space.BatchError
	require.ErrorAs(t, items.InsertMany(ctx, client, rows), &batch)
	require.Len(t, batch.Failed, 2)
	require.ErrorIs(t, batch.Failed[2], space.ErrDuplicate)
	require.ErrorIs(t, batch.Failed[3], space.ErrInvalid)
	require.Equal(t, rows[:2], all(t, items, space.Query{}))
	rows[0].Label = "b"
	require.NoError(t, items.ReplaceMany(ctx, client, rows[:3]))
	require.NoError(t, items.InsertMany(ctx, client, nil))
	require.ErrorIs(t, items.InsertMany(ctx, client, make([]item, space.MaxBatch+1)), space.ErrInvalid)
	require.ErrorIs(t, items.With(store.RequestID("x")).InsertMany(ctx, client, []item{{}}), store.InvalidArguments)
	require.ElementsMatch(t, rows[:3], all(t, items, space.Query{}))
}
