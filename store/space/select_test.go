package space_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/store/space"
)

func byKey(a, b item) int { return cmp.Or(cmp.Compare(a.Owner, b.Owner), cmp.Compare(a.ID, b.ID)) }

var orders = map[string]func(a, b item) int{
	"":      byKey,
	"label": func(a, b item) int { return cmp.Or(cmp.Compare(a.Owner, b.Owner), cmp.Compare(a.Label, b.Label)) },
	"stock": func(a, b item) int {
		return cmp.Or(cmp.Compare(a.Stock, b.Stock), cmp.Compare(a.Label, b.Label), byKey(a, b))
	},
}

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

func randomItem(r *rand.Rand) item {
	texts := []string{"", "a", "a\x00", "a\x00b", "ab", "a\xff", "\xff"}
	return item{pick(r, texts...), pick(r, -1, 0, 1, 255, 256), pick(r, texts...), pick[uint8](r, 0, 1, 255)}
}

// restrict adds a random condition on a field to a query, and applies it to its expected rows.
func restrict[V cmp.Ordered](r *rand.Rand, q *space.Query, rows []item, field string, of func(item) V) []item {
	op, v := r.IntN(14), of(randomItem(r))
	if prefix, ok := any(v).(string); ok && op == 7 {
		q.Where = append(q.Where, space.Prefix(field, prefix))
		return slices.DeleteFunc(rows, func(i item) bool { return !strings.HasPrefix(fmt.Sprint(of(i)), prefix) })
	} else if op >= 7 {
		return rows
	}
	q.Where = append(q.Where, []func(string, any) space.Condition{space.Eq, space.Eq, space.Ne, space.Lt, space.Le, space.Gt, space.Ge}[op](field, v))
	return slices.DeleteFunc(rows, func(i item) bool {
		x := of(i)
		return ![]bool{x == v, x == v, x != v, x < v, x <= v, x > v, x >= v}[op]
	})
}

func TestSelect_agreesWithASortedListAfterRandomWrites(t *testing.T) {
	items, ctx, r := migrated[item](t, freshName(), 1, byLabel, byStock), t.Context(), rand.New(rand.NewPCG(1, 1))
	var model []item
	for range 200 {
		row := randomItem(r)
		others := slices.DeleteFunc(slices.Clone(model), func(i item) bool { return byKey(i, row) == 0 })
		switch {
		case len(others) < len(model) && r.IntN(4) == 0:
			require.NoError(t, errOf(items.Delete(ctx, client, row.Owner, row.ID)))
			model = others
		case slices.ContainsFunc(others, func(i item) bool { return orders["label"](i, row) == 0 }):
			require.ErrorIs(t, items.Replace(ctx, client, row), space.ErrDuplicate)
		default:
			require.NoError(t, items.Replace(ctx, client, row))
			model = append(others, row)
		}
		q := space.Query{Index: pick(r, "", "label", "stock"), Reverse: pick(r, true, false), Limit: pick(r, 1, 3, 99, 99), MaxExamined: pick(r, 0, 4)}
		want := slices.SortedFunc(slices.Values(model), orders[q.Index])
		want = restrict(r, &q, want, "Owner", func(i item) string { return i.Owner })
		want = restrict(r, &q, want, "ID", func(i item) int { return i.ID })
		want = restrict(r, &q, want, "Label", func(i item) string { return i.Label })
		want = restrict(r, &q, want, "Stock", func(i item) uint8 { return i.Stock })
		if q.Reverse {
			slices.Reverse(want)
		}
		require.Equal(t, append([]item(nil), want[:min(len(want), q.Limit)]...), all(t, items, q), "%+v", q)
		q.Limit = 0
		n, err := items.Count(ctx, client, q)
		require.NoError(t, err)
		require.Len(t, want, n, "%+v", q)
	}
}

func TestSelect_showsAndBoundsItsCost(t *testing.T) {
	items, ctx := migrated[item](t, freshName(), 1, byStock), t.Context()
	for i := range 50 {
		require.NoError(t, items.Insert(ctx, client, item{Owner: fmt.Sprint(i), Stock: uint8(i)}))
	}
	expect := func(q space.Query, rows, buckets, examined int) space.Cursor {
		t.Helper()
		page, err := items.Select(ctx, client, q)
		require.NoError(t, err)
		require.Len(t, page.Rows, rows)
		require.Equal(t, space.Cost{Calls: 1, Buckets: buckets, Examined: examined}, page.Cost)
		return page.Next
	}
	some := space.Where{space.Gt("Stock", 44), space.Lt("Stock", 48)}
	require.Empty(t, expect(space.Query{Index: "stock", Where: some}, 3, 16, 3))
	require.Empty(t, expect(space.Query{Where: some}, 3, 16, 50))
	require.NotEmpty(t, expect(space.Query{Where: some, MaxExamined: 7}, 0, 16, 7))
	require.Empty(t, expect(space.Query{Where: space.Where{space.Eq("Owner", "7")}}, 1, 1, 1))
	next := expect(space.Query{Limit: 5}, 5, 16, 5)
	for _, bad := range []space.Query{
		{After: next, Reverse: true}, {After: next, Index: "stock"}, {After: next[1:]}, {After: "?"}, {Index: "none"},
		{Limit: -1}, {Limit: 10_001}, {MaxExamined: 100_001}, {Where: space.Where{space.Prefix("ID", "1")}},
	} {
		require.ErrorIs(t, errOf(items.Select(ctx, client, bad)), space.ErrInvalid, "%+v", bad)
	}
}
