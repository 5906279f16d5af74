package store_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/ports"
	"github.com/switchyard-dev/switchyard/server"
	"github.com/switchyard-dev/switchyard/store"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// waitLimit bounds every wait for a condition.
const waitLimit = 90 * time.Second

func testContext(t testing.TB) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), waitLimit)
	t.Cleanup(cancel)
	return ctx
}

// cluster is some nodes in this process, each with a replica set of its own or without storage.
type cluster struct {
	t       testing.TB
	configs map[string]server.Config // by node
	stops   map[string]func()
	public  []string
	probe   probe

	register func(*store.Functions) // for the nodes that start next
}

func newCluster(t testing.TB) *cluster {
	return &cluster{t: t, register: register, configs: map[string]server.Config{}, stops: map[string]func(){}}
}

// add starts a node, which has a replica set of the same name unless change says otherwise.
func (c *cluster) add(name string, change ...func(*server.Config)) {
	c.t.Helper()
	config := server.DefaultConfig()
	config.Listen, config.Cluster.Listen, config.Cluster.Gossip = ports.Address(c.t), ports.Address(c.t), ports.Address(c.t)
	config.DataDir = filepath.Join(c.t.TempDir(), "data")
	config.BucketCount = 24
	config.Admin.Shared = true
	config.Node.Name, config.Cluster.ReplicaSet = name, name
	config.Cluster.ID = "test"
	config.Cluster.AlignChanges = 0
	for _, other := range c.configs {
		config.Cluster.Seeds = append(config.Cluster.Seeds, other.Cluster.Gossip)
	}
	for _, f := range change {
		f(&config)
	}
	c.public = append(c.public, config.Listen)
	c.start(config)
}

func (c *cluster) start(config server.Config) {
	c.t.Helper()
	node, err := server.New(config, nil, c.probe.register(config.Node.Name), c.register)
	if err != nil {
		c.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- node.Run(ctx) }()
	name := config.Node.Name
	c.configs[name] = config
	c.stops[name] = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			c.t.Errorf("node %s: %v", name, err)
		}
	})
	c.t.Cleanup(c.stops[name])
}

// operate does something as an operator, until it is done.
func (c *cluster) operate(what string, do func(context.Context, v1.ClusterServiceClient) error) {
	c.t.Helper()
	conn, err := grpc.NewClient(c.public[0], grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		c.t.Fatal(err)
	}
	defer conn.Close()
	ctx := testContext(c.t)
	await.NoError(c.t, what, func() error { return do(ctx, v1.NewClusterServiceClient(conn)) })
}

// bootstrap makes the store, of so many replica sets.
func (c *cluster) bootstrap(sets int32) {
	c.t.Helper()
	c.operate("the store is made", func(ctx context.Context, o v1.ClusterServiceClient) error {
		_, err := o.BootstrapCluster(ctx, &v1.BootstrapClusterRequest{ReplicaSets: sets})
		return err
	})
}

// extend makes a second replica set part of the store, and waits until it has half of the buckets.
func (c *cluster) extend(set string) {
	c.t.Helper()
	c.operate("the replica set is added", func(ctx context.Context, o v1.ClusterServiceClient) error {
		_, err := o.AddReplicaSet(ctx, &v1.AddReplicaSetRequest{Name: set})
		return err
	})
	c.operate("both replica sets have their share", func(ctx context.Context, o v1.ClusterServiceClient) error {
		s, err := o.DescribeStore(ctx, &v1.DescribeStoreRequest{})
		if err != nil || len(s.GetReplicaSets()) != 2 {
			return fmt.Errorf("%d replica sets, %v", len(s.GetReplicaSets()), err)
		}
		for _, set := range s.GetReplicaSets() {
			if set.GetBuckets()["ACTIVE"] != s.GetBucketCount()/2 {
				return fmt.Errorf("%s has %v", set.GetName(), set.GetBuckets())
			}
		}
		return nil
	})
}

func (c *cluster) dial(o store.Options) *store.Client {
	c.t.Helper()
	if o.Addresses == nil {
		for _, config := range c.configs {
			o.Addresses = append(o.Addresses, config.Cluster.Listen)
		}
	}
	client, err := store.Dial(testContext(c.t), o)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { _ = client.Close() })
	return client
}

const (
	numbers = store.FirstUserSpace     // key → how often it was counted
	notes   = store.FirstUserSpace + 1 // anything
)

// register adds the functions of these tests.
func register(f *store.Functions) {
	f.Register("test.count", func(tx store.Tx, key []byte) ([]byte, error) {
		old, _, err := tx.Get(numbers, key)
		if err != nil {
			return nil, err
		}
		n := binary.BigEndian.AppendUint64(nil, number(old)+1)
		return n, tx.Put(numbers, store.Key(key), key, n)
	})
	f.RegisterRead("test.counted", func(v store.View, key []byte) ([]byte, error) {
		n, _, err := v.Get(numbers, key)
		return slices.Clone(n), err
	})
	f.RegisterRead("test.sum", func(v store.View, _ []byte) ([]byte, error) {
		sum := uint64(0)
		err := v.Scan(numbers, nil, nil, false, func(_, n []byte) bool { sum += number(n); return true })
		return binary.BigEndian.AppendUint64(nil, sum), err
	})
	f.Register("test.clear", func(tx store.Tx, _ []byte) ([]byte, error) { return nil, tx.DeleteRange(numbers, nil, nil) })
	f.Register("test.refuse", func(tx store.Tx, key []byte) ([]byte, error) {
		if err := tx.Put(numbers, store.Key(key), key, []byte("12345678")); err != nil {
			return nil, err
		}
		return nil, errors.New("not today")
	})
	f.Register("test.panic", func(store.Tx, []byte) ([]byte, error) { panic("oh") })
	f.Register("test.odd", func(tx store.Tx, _ []byte) ([]byte, error) {
		if tx.Bucket()%2 == 0 {
			return nil, errors.New("even")
		}
		return []byte("odd"), nil
	})
	f.Register("test.foreign", func(tx store.Tx, _ []byte) ([]byte, error) { return nil, tx.DeleteRange(16, nil, nil) })
	f.Register("test.keyless", func(tx store.Tx, _ []byte) ([]byte, error) {
		return nil, tx.Put(notes, store.ShardingKey{}, []byte("k"), nil)
	})
	// The rows of a script, one letter each: + puts, - deletes, and then all that is there backwards.
	f.Register("test.edit", func(tx store.Tx, script []byte) ([]byte, error) {
		for i := 0; i+1 < len(script); i += 2 {
			var err error
			if key := script[i+1 : i+2]; script[i] == '+' {
				err = tx.Put(notes, store.Key("notes"), key, []byte(tx.Time().Format(time.RFC3339Nano)))
			} else {
				err = tx.Delete(notes, key)
			}
			if err != nil {
				return nil, err
			}
		}
		return nil, nil
	})
	f.RegisterRead("test.notes", func(v store.View, until []byte) ([]byte, error) {
		var keys []byte
		err := v.Scan(notes, nil, until, true, func(key, at []byte) bool {
			if _, err := time.Parse(time.RFC3339Nano, string(at)); err != nil {
				return false
			}
			keys = append(keys, key...)
			return true
		})
		return keys, err
	})
}

func number(b []byte) uint64 {
	if len(b) != 8 {
		return 0
	}
	return binary.BigEndian.Uint64(b)
}

// sum adds up what test.sum finds.
func sum(results map[store.Bucket][]byte) (n uint64) {
	for r := range maps.Values(results) {
		n += number(r)
	}
	return n
}
