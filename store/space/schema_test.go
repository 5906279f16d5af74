package space_test

import (
	"cmp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/spaces/table"
	"github.com/switchyard-dev/switchyard/internal/spaces/table/tuple"
	"github.com/switchyard-dev/switchyard/store"
	"github.com/switchyard-dev/switchyard/store/space"
)

func TestMigrate_olderProgramsKeepNewFieldsAndIndexes(t *testing.T) {
	name, ctx := freshName(), t.Context()
	old := migrated[item](t, name, 1)
	require.NoError(t, old.Insert(ctx, client, item{"ann", 1, "a", 1}))
	v2, items := declare[itemV2](name, 2, space.Index("note", "Note", "Label"))
	require.ErrorIs(t, errOf(items.Get(ctx, client, "ann", 1)), space.ErrSchema)
	require.NoError(t, v2.Migrate(ctx, client))
	require.NoError(t, items.Insert(ctx, client, itemV2{Owner: "ann", Note: "new"}))
	require.NoError(t, migrated[item](t, name, 1).Replace(ctx, client, item{"ann", 0, "b", 2}))
	require.Equal(t, []itemV2{{"ann", 1, "", "a", 1}, {"ann", 0, "new", "b", 2}}, all(t, items, space.Query{Index: "note"}))

	// An index with other fields starts from nothing, and does not pass for the old one.
	v3 := migrated[itemV2](t, name, 3, space.Index("note", "ID"))
	require.Equal(t, all(t, v3, space.Query{}), all(t, v3, space.Query{Index: "note"}))
	require.ErrorIs(t, errOf(items.Select(ctx, client, space.Query{Index: "note"})), space.ErrSchema)
}

func TestMigrate_refusesWhatWouldBreakOlderPrograms(t *testing.T) {
	name := freshName()
	migrated[item](t, name, 1)
	sameVersion, _ := declare[item](name, 1, byStock)
	otherType, _ := declare[struct{ Owner, ID, Label, Stock string }](name, 2)
	untagged, _ := declare[struct {
		Owner       string
		ID          int
		Label       string
		Stock, More uint8
	}](name, 2)
	undated, _ := declare[item](name, 2)
	space.New[item](undated, "second", space.Key("ID"))
	otherKey := space.NewSchema(name, 2)
	space.New[item](otherKey, "item", space.Key("Owner", "ID"))
	for i, s := range []*space.Schema{sameVersion, otherType, untagged, undated, otherKey, space.NewSchema(name, 2)} {
		require.ErrorIs(t, s.Migrate(t.Context(), client), space.ErrSchema, i)
	}
}

// codedItem is another version 2 than itemV2.
type codedItem struct {
	Owner string
	ID    int
	Label string
	Stock uint8
	Code  *int `space:",since=2"`
}

func TestMigrate_oneOfTwoRivalDeclarationsWins(t *testing.T) {
	for range 10 {
		name, ctx := freshName(), t.Context()
		a, noted := declare[itemV2](name, 2)
		b, coded := declare[codedItem](name, 2)
		done := make(chan error)
		go func() { done <- b.Migrate(ctx, client) }()
		errA, errB := a.Migrate(ctx, client), <-done
		require.ErrorIs(t, cmp.Or(errA, errB), space.ErrSchema)
		if errA == nil {
			require.Empty(t, all(t, noted, space.Query{}))
		} else {
			require.NoError(t, errB)
			require.Empty(t, all(t, coded, space.Query{}))
		}
	}
}

func TestUnique_onANewFieldDoesNotStopOlderPrograms(t *testing.T) {
	name, ctx := freshName(), t.Context()
	old := migrated[item](t, name, 1)
	require.NoError(t, old.InsertMany(ctx, client, []item{{ID: 1}, {ID: 2}}))
	notNullable, _ := declare[itemV2](name, 2, space.Unique("note", "Owner", "Note"))
	require.ErrorIs(t, notNullable.Migrate(ctx, client), space.ErrSchema)

	items := migrated[codedItem](t, name, 2, space.Unique("code", "Owner", "Code"))
	require.NoError(t, old.Insert(ctx, client, item{ID: 3}))
	require.NoError(t, items.Replace(ctx, client, codedItem{ID: 1, Code: new(0)}))
	require.ErrorContains(t, items.Replace(ctx, client, codedItem{ID: 2, Code: new(0)}), `already has (Owner="", Code=0)`)
	require.Equal(t, []codedItem{{ID: 2}, {ID: 3}, {ID: 1, Code: new(0)}}, all(t, items, space.Query{Index: "code", MaxExamined: 1}))
	unset := space.Where{space.Eq("Owner", ""), space.Eq("Code", nil)}
	require.Equal(t, []codedItem{{ID: 3}, {ID: 2}}, all(t, items, space.Query{Index: "code", Where: unset, Reverse: true, MaxExamined: 1}))

	// An index that only widens a unique one cannot make older rows collide.
	name = freshName()
	migrated[item](t, name, 1, byLabel)
	migrated[itemV2](t, name, 2, space.Unique("label", "Owner", "Label", "Note"))
}

func TestMigrate_spreadsOnlyWhatTheFirstBucketHasAccepted(t *testing.T) {
	name, ctx := freshName(), t.Context()
	// A caller with version 3 dies right after the decision.
	decided := tuple.Marshal(tuple.Marshal(table.Schema{Name: name, Version: 3}))
	require.NoError(t, errOf(client.MapCall(ctx, "space.decide", decided, store.ForBucket(1))))
	// Version 3 lacks this space, so it could not follow in a bucket that had got it.
	migrated[item](t, name, 2)
	require.NoError(t, space.NewSchema(name, 3).Migrate(ctx, client))
}
