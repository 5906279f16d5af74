package space_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/store"
	"github.com/switchyard-dev/switchyard/store/space"
)

var (
	shop, goods = declare[itemV2]("shop", 2, byLabel, byStock)

	// The node is in this process and has no replicas, so a test can say what its functions do.
	script func(space.Rows[itemV2]) error
	write  = space.NewWrite(shop, "write", 1, runScript)
	read   = space.NewRead(shop, "read", 2, runScript)
)

func runScript(tx *space.Tx, _ struct{}) (struct{}, error) { return struct{}{}, script(goods.In(tx)) }

func call(t *testing.T, f *space.Func[struct{}, struct{}], owner string, do func(space.Rows[itemV2]) error) error {
	require.NoError(t, shop.Migrate(t.Context(), client))
	script = do
	return errOf(f.Call(t.Context(), client, store.Key(owner), struct{}{}))
}

func stockOf(owner string) space.Query {
	return space.Query{Index: "stock", Where: space.Where{space.Eq("Owner", owner)}, MaxExamined: 1000}
}

func restock(rows space.Rows[itemV2], owner string) error {
	for row, err := range rows.All(stockOf(owner)) {
		if row.Stock += 10; err != nil {
			return err
		}
		if err := rows.Replace(row); err != nil {
			return err
		}
	}
	return nil
}

func TestFunc_seesItsOwnWritesAndCommitsAllOrNone(t *testing.T) {
	o := freshName()
	require.NoError(t, call(t, write, o, func(rows space.Rows[itemV2]) error {
		err := errors.Join(rows.Insert(itemV2{Owner: o, ID: 1, Label: "a"}), rows.Insert(itemV2{Owner: o, ID: 2, Label: "b"}))
		if !errors.Is(errOf(rows.Update([]any{o, 2}, space.Set("Label", "a"))), space.ErrDuplicate) {
			return errors.New("a label was taken twice")
		}
		return errors.Join(err, errOf(rows.Delete(o, 1)), restock(rows, o))
	}))
	require.ErrorIs(t, call(t, write, o, func(rows space.Rows[itemV2]) error {
		return fmt.Errorf("after %v: %w", restock(rows, o), errOf(rows.Get(o, 1)))
	}), space.ErrNotFound)
	script = func(rows space.Rows[itemV2]) error { return restock(rows, o) }
	require.NoError(t, errOf(write.Map(t.Context(), client, struct{}{})))
	require.Equal(t, []itemV2{{o, 2, "", "b", 20}}, all(t, goods, stockOf(o)))
}

func TestFunc_staysWithinItsKeyAndVersion(t *testing.T) {
	o := freshName()
	insert := func(row itemV2) func(space.Rows[itemV2]) error {
		return func(rows space.Rows[itemV2]) error { return rows.Insert(row) }
	}
	require.ErrorIs(t, call(t, write, o, insert(itemV2{Owner: "other"})), space.ErrInvalid)
	require.ErrorIs(t, call(t, write, o, insert(itemV2{Owner: o, Note: "new"})), space.ErrInvalid)
	require.ErrorIs(t, call(t, read, o, insert(itemV2{Owner: o})), space.ErrInvalid)

	changed, _ := declare[struct{ Owner, ID string }]("shop", 1)
	require.ErrorIs(t, call(t, space.NewWrite(changed, "write", 1, runScript), o, nil), store.FunctionNotFound)
}
