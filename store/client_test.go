package store_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/grpctest"
	"github.com/switchyard-dev/switchyard/internal/test/ports"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
	"github.com/switchyard-dev/switchyard/server"
	"github.com/switchyard-dev/switchyard/store"
)

func TestClient_callsFunctionsWhereTheRowsAre(t *testing.T) {
	c := newCluster(t)
	c.add("one")
	c.add("two")
	c.bootstrap(2)
	client, ctx := c.dial(store.Options{Addresses: []string{c.configs["two"].Cluster.Listen}}), testContext(t)

	for i := range 100 {
		key := fmt.Sprint("key ", i%50)
		n, err := client.Call(ctx, store.Key(key), "test.count", []byte(key))
		if err != nil || number(n) != uint64(i/50+1) {
			t.Fatalf("%s: %v, %v", key, n, err)
		}
	}
	client.SetEnabled(false)
	if _, err := client.Call(ctx, store.Key("key 7"), "test.count", []byte("key 7")); !errors.Is(err, store.Disabled) {
		t.Errorf("a call of a disabled client: %v", err)
	}
	client.SetEnabled(true)
	if n, err := client.Read(ctx, store.Key("key 7"), "test.counted", []byte("key 7")); err != nil || number(n) != 2 {
		t.Errorf("read: %v, %v", n, err)
	}
	if all, err := client.MapRead(ctx, "test.sum", nil); err != nil || len(all) != 24 || sum(all) != 100 {
		t.Errorf("sum: %v, %v", all, err)
	}
	if all, err := client.MapCall(ctx, "test.clear", nil); err != nil || len(all) != 24 {
		t.Errorf("clear: %v, %v", all, err)
	}
	if all, err := client.MapRead(ctx, "test.sum", nil); err != nil || sum(all) != 0 {
		t.Errorf("sum after clear: %v, %v", all, err)
	}

	for _, script := range []string{"+a+b+c+d", "-b-x"} {
		if _, err := client.CallIdempotent(ctx, store.Key("notes"), "test.edit", []byte(script)); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := client.Read(ctx, store.Key("notes"), "test.notes", []byte("d")); err != nil || string(got) != "ca" {
		t.Errorf("notes below d, backwards: %q, %v", got, err)
	}
}

func TestClient_errorsHaveACode(t *testing.T) {
	c := newCluster(t)
	c.add("one")
	c.bootstrap(1)
	client, ctx := c.dial(store.Options{}), testContext(t)
	over, cancel := context.WithCancel(ctx)
	cancel()

	call := func(function string) error {
		_, err := client.Call(ctx, store.Key("k"), function, []byte("k"))
		return err
	}
	read := func(function string) error {
		_, err := client.Read(ctx, store.Key("k"), function, []byte("k"))
		return err
	}
	for _, test := range []struct {
		name string
		err  error
		want error
		text string
	}{
		{"an error of the function", call("test.refuse"), store.FunctionFailed, "not today"},
		{"a panic", call("test.panic"), store.FunctionFailed, "oh"},
		{"no such function", call("test.nothing"), store.FunctionNotFound, "test.nothing"},
		{"a write as a read", read("test.count"), store.FunctionNotFound, "test.count"},
		{"rows of Switchyard's own", call("test.foreign"), store.InvalidArguments, "64 or higher"},
		{"a row without a sharding key", call("test.keyless"), store.InvalidArguments, "store.Key"},
		{"no sharding key", func() error { _, err := client.Call(ctx, store.ShardingKey{}, "test.count", nil); return err }(), store.InvalidArguments, "store.Key"},
		{"a map as a sharding key", func() error { _, err := client.Bucket(store.Key(map[string]int{})); return err }(), store.InvalidArguments, "type"},
		{"a context that has ended", func() error { _, err := client.Read(over, store.Key("k"), "test.counted", nil); return err }(), context.Canceled, ""},
	} {
		if !errors.Is(test.err, test.want) || !strings.Contains(test.err.Error(), test.text) {
			t.Errorf("%s: %v", test.name, test.err)
		}
	}
	if n, err := client.Read(ctx, store.Key("k"), "test.counted", []byte("k")); err != nil || len(n) != 0 {
		t.Errorf("a function that failed has written %q, %v", n, err)
	}

	results, err := client.MapCall(ctx, "test.odd", nil)
	partly, ok := errors.AsType[*store.MapError](err)
	if !ok || len(results) != 12 || len(partly.Failed) != 12 || !errors.Is(partly.Failed[2], store.FunctionFailed) || !errors.Is(err, store.FunctionFailed) {
		t.Errorf("a call that failed on every second bucket: %d results, %v", len(results), err)
	}

	if err := errors.Join(client.Close(), client.Close()); err != nil {
		t.Error(err)
	}
	if err := call("test.count"); !errors.Is(err, store.Closed) {
		t.Errorf("after Close: %v", err)
	}
}

func TestDial_saysWhatIsWrong(t *testing.T) {
	alone := server.DefaultConfig()
	alone.Listen, alone.Memory = "127.0.0.1:0", true
	node, err := server.New(alone, nil)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(testContext(t))
	var running sync.WaitGroup
	running.Go(func() {
		if err := node.Run(ctx); err != nil {
			t.Error(err)
		}
	})
	defer running.Wait()
	defer cancel()

	for _, test := range []struct {
		name    string
		options store.Options
		want    error
		text    string
	}{
		{"no address", store.Options{}, store.InvalidOptions, "address"},
		{"an address without a port", store.Options{Addresses: []string{"localhost"}}, store.InvalidOptions, "localhost"},
		{"a negative timeout", store.Options{Addresses: []string{"localhost:1"}, Timeout: -1}, store.InvalidOptions, "negative"},
		{"nobody there", store.Options{Addresses: []string{ports.Address(t)}, Timeout: 1}, store.Unavailable, "127.0.0.1"},
		{"a single node", store.Options{Addresses: []string{node.AdminAddr()}}, store.InvalidOptions, "cluster.id"},
	} {
		client, err := store.Dial(context.Background(), test.options)
		if client != nil || !errors.Is(err, test.want) || !strings.Contains(err.Error(), test.text) {
			t.Errorf("%s: %v", test.name, err)
		}
	}
}

// work counts keys in the background until stop is called, which returns how many calls there were.
func work(t *testing.T, client *store.Client) (calls *atomic.Int64, stop func() uint64) {
	ctx := testContext(t)
	calls = new(atomic.Int64)
	var stopped atomic.Bool
	var workers sync.WaitGroup
	for w := range 4 {
		workers.Go(func() {
			for i := 0; !stopped.Load(); i++ {
				key := fmt.Sprint(w, " ", i%100)
				if _, err := client.Call(ctx, store.Key(key), "test.count", []byte(key)); err != nil {
					t.Errorf("%s: %v", key, err)
					return
				}
				calls.Add(1)
			}
		})
	}
	return calls, func() uint64 {
		stopped.Store(true)
		workers.Wait()
		return uint64(calls.Load())
	}
}

func TestClient_followsAReplicaSetThatIsAdded(t *testing.T) {
	c := newCluster(t)
	c.add("one")
	c.bootstrap(1)
	client := c.dial(store.Options{})
	calls, stop := work(t, client)
	c.add("two")
	c.extend("two")
	// Every key is counted where it is now.
	before := calls.Load()
	await.NoError(t, "calls go on", func() error {
		if n := calls.Load() - before; n < 500 && !t.Failed() {
			return fmt.Errorf("%d calls", n)
		}
		return nil
	})
	want := stop()
	if all, err := client.MapRead(testContext(t), "test.sum", nil); err != nil || sum(all) != want {
		t.Errorf("%d calls were made, %d are counted, %v", want, sum(all), err)
	}
}

func TestClient_followsABucketCountThatIsDoubled(t *testing.T) {
	tier.Declare(t, tier.CI)
	c := newCluster(t)
	c.add("one")
	c.bootstrap(1)
	client, ctx := c.dial(store.Options{}), testContext(t)
	key := store.Key("the key")
	count := func() {
		t.Helper()
		if _, err := client.CallIdempotent(ctx, key, "test.count", []byte("the key")); err != nil {
			t.Fatal(err)
		}
		requestOnce(t, client)
	}
	count()
	c.operate("the split begins", func(ctx context.Context, o v1.ClusterServiceClient) error {
		_, err := o.StartBucketSplit(ctx, &v1.StartBucketSplitRequest{})
		return err
	})
	count()
	config := c.configs["one"]
	c.stops["one"]()
	config.BucketCount *= 2
	c.start(config)
	count()
	c.operate("the split ends", func(ctx context.Context, o v1.ClusterServiceClient) error {
		_, err := o.FinishBucketSplit(ctx, &v1.FinishBucketSplitRequest{})
		return err
	})
	count()
	if n, err := client.Read(ctx, key, "test.counted", []byte("the key")); err != nil || number(n) != 4 {
		t.Errorf("counted: %v, %v", n, err)
	}
	if all, err := client.MapRead(ctx, "test.sum", nil); err != nil || len(all) != 48 || sum(all) != 4+onceKeys {
		t.Errorf("%d buckets, %d counted, %v", len(all), sum(all), err)
	}
}

// The client has a certificate that nodes accept, and is told of nodes by one that ends.
func TestClient_needsItsAddressesOnlyToBegin(t *testing.T) {
	tier.Declare(t, tier.CI)
	files := grpctest.NewCertificates(t)
	secure := func(config *server.Config) {
		config.Cluster.TLS, config.Cluster.Secret = server.TLSConfig(files), "sixteen bytes or more"
	}
	c := newCluster(t)
	c.add("one", secure)
	c.add("front", secure, func(config *server.Config) {
		config.Roles, config.Cluster.ReplicaSet = []string{server.RoleFrontend}, ""
	})
	c.bootstrap(1)

	pair, err := tls.LoadX509KeyPair(files.Cert, files.Key)
	if err != nil {
		t.Fatal(err)
	}
	ca, err := os.ReadFile(files.CA)
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	front := c.configs["front"].Cluster.Listen
	client := c.dial(store.Options{Addresses: []string{front}, TLS: &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{pair}}})
	c.stops["front"]()
	c.add("two", secure)
	c.extend("two")
	ctx := testContext(t)
	for i := range 100 {
		key := fmt.Sprint(i)
		if _, err := client.Call(ctx, store.Key(key), "test.count", []byte(key)); err != nil {
			t.Fatal(err)
		}
	}
	if all, err := client.MapRead(ctx, "test.sum", nil); err != nil || sum(all) != 100 {
		t.Errorf("%d are counted, %v", sum(all), err)
	}

	bare := store.Options{Addresses: []string{c.configs["one"].Cluster.Listen}, Timeout: time.Second}
	if _, err := store.Dial(context.Background(), bare); !errors.Is(err, store.Unavailable) {
		t.Errorf("without a certificate: %v", err)
	}
}
