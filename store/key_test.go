package store_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/switchyard-dev/switchyard/store"
)

func TestKey_hashesLikeVshard(t *testing.T) {
	for name, c := range map[string]struct {
		key  store.ShardingKey
		want uint32
	}{
		"a decimal":         {store.Key(store.Decimal("1.50")), 3374783582},
		"a decimal as text": {store.TextKey(store.Decimal("1.50")), 1908222569},
		"one in a list":     {store.Key(store.Decimal("123.456"), "rub"), 1345717768},
		"a double":          {store.Key(store.Double(-2.25)), 1818972482},
	} {
		if got, err := c.key.Hash(); err != nil || got != c.want {
			t.Errorf("%s: %d, %v; want %d", name, got, err, c.want)
		}
	}
	if store.Key(123.0) != store.Key(123) || store.Key(store.Double(123)) == store.Key(123) {
		t.Error("a whole float64 must be the same key as the integer, and a whole double another one")
	}
}

func TestBucketKey_namesABucketByItsNumber(t *testing.T) {
	c := newCluster(t)
	c.register = func(f *store.Functions) {
		register(f)
		f.Register("test.where", func(tx store.Tx, key []byte) ([]byte, error) {
			here := fmt.Append(nil, tx.Bucket())
			return here, tx.Put(numbers, store.BucketKey(tx.Bucket()), key, here)
		})
	}
	c.add("one")
	c.add("two")
	c.bootstrap(2)
	client, ctx := c.dial(store.Options{Addresses: []string{c.configs["one"].Cluster.Listen}}), testContext(t)
	for b := store.Bucket(1); b <= 24; b++ {
		if got, err := client.Call(ctx, store.BucketKey(b), "test.where", []byte("k"), store.RequestID("once")); err != nil || string(got) != fmt.Sprint(b) {
			t.Errorf("a write to bucket %d: %q, %v", b, got, err)
		}
		if got, err := client.Read(ctx, store.BucketKey(b), "test.counted", []byte("k")); err != nil || string(got) != fmt.Sprint(b) {
			t.Errorf("a read of bucket %d: %q, %v", b, got, err)
		}
	}
	for _, b := range []store.Bucket{0, 25} {
		_, called := client.Call(ctx, store.BucketKey(b), "test.where", []byte("k"))
		_, mapped := client.MapRead(ctx, "test.sum", nil, store.ForKey(store.BucketKey(b)))
		_, found := client.Bucket(store.BucketKey(b))
		for _, err := range []error{called, mapped, found} {
			if !errors.Is(err, store.InvalidArguments) {
				t.Errorf("bucket %d: %v", b, err)
			}
		}
	}
}
