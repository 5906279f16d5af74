package storage

import (
	"errors"
	"fmt"
	"testing"

	"github.com/switchyard-dev/switchyard/internal/shard"
)

func TestSetFunctions_keepTheHalvesApartDuringASplit(t *testing.T) {
	s, _ := openScript(t, 2)
	ctx := t.Context()
	s.opts.Registry.setWrites["put"] = func(txs []*Tx, _ []byte) (_ []byte, err error) {
		for _, tx := range txs {
			err = errors.Join(err, tx.Put(SpaceKV, uint32(tx.bucket)-1, fmt.Append(nil, tx.bucket), nil))
		}
		return nil, err
	}
	s.opts.Registry.setReads["keys"] = func(views []*View, _ []byte) (out []byte, err error) {
		for _, v := range views {
			err = errors.Join(err, v.Scan(SpaceKV, nil, nil, false, func(key, _ []byte) bool { out = append(out, key...); return true }))
			out = append(out, ';')
		}
		return out, err
	}
	var got string
	report := func(_ shard.BucketID, result []byte, err error) error { got = string(result); return err }
	if err := errors.Join(s.Bootstrap(ctx), s.HoldMoves(ctx, 2), s.BeginSplit(ctx, 2), s.WriteSet(ctx, &Map{Function: "put", Count: 4, Together: true}, report)); err != nil {
		t.Fatal(err)
	}
	for count, want := range map[uint32]string{2: "13;24;", 4: "1;2;3;4;"} {
		if err := s.ReadMap(ctx, &Map{Function: "keys", Count: count, Together: true}, false, report); err != nil || got != want {
			t.Errorf("as %d buckets: %q, %v", count, got, err)
		}
	}
}
