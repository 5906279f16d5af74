package space_test

import (
	"testing"

	"github.com/stretchr/testify/require"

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
