package store

import (
	"context"
	"crypto/rand"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
)

const (
	// refTime is how long the reference of a client that has died holds up moves.
	refTime = 30 * time.Second
	// refRenewal is how often a reference is extended.
	refRenewal = 5 * time.Second
)

// Ref keeps a bucket on its replica set; see [Client.BucketRef]. Its methods are
// safe for concurrent use.
type Ref struct {
	client     *Client
	key        ShardingKey
	id         string
	replicaSet string
	stop       context.CancelFunc
	done       chan struct{}

	once sync.Once
	err  error // of Unref
}

// BucketRef keeps the bucket of a key on its replica set until Unref is called.
// If the bucket is moving, it waits for the end of the move; ctx limits only
// this wait. Reads, writes and the moves of other buckets go on. Calls do not
// need a reference, because they follow the bucket.
//
// A reference is in the memory of the master. It is lost when the master
// changes, and 30 s after the client has been closed or cut off. A replica set
// holds up to 10,000. To keep a bucket in place for good, use `switchyard shard
// pin`.
func (c *Client) BucketRef(ctx context.Context, key ShardingKey) (*Ref, error) {
	r := &Ref{client: c, key: key, id: rand.Text(), done: make(chan struct{})}
	var err error
	if r.replicaSet, err = r.request(ctx, false); err != nil {
		return nil, err
	}
	r.stop = c.background(r.renew)
	return r, nil
}

func (r *Ref) request(ctx context.Context, extend bool) (replicaSet string, err error) {
	_, err = r.client.callKey(ctx, r.key, false, func(ctx context.Context, via *router.Router, b shard.BucketID) (_ []byte, err error) {
		replicaSet, err = via.Ref(ctx, b, r.id, refTime, extend)
		return nil, err
	})
	return replicaSet, err
}

// renew extends the reference until that fails. It also does so when the cluster changes, to notice a new master.
func (r *Ref) renew(ctx context.Context) {
	defer close(r.done)
	for err := error(nil); err == nil; {
		_, looked := r.client.current()
		select {
		case <-time.After(refRenewal):
		case <-looked:
		case <-ctx.Done():
			return
		}
		attempt, cancel := context.WithTimeout(ctx, refTime-2*refRenewal)
		_, err = r.request(attempt, true)
		cancel()
	}
}

// ReplicaSet returns the name of the replica set that has the bucket.
func (r *Ref) ReplicaSet() string { return r.replicaSet }

// Done returns a channel that is closed after Unref or Close, and when the
// client notices that the reference is lost, which can take seconds.
func (r *Ref) Done() <-chan struct{} { return r.done }

// Unref releases the reference. It returns nil if the master confirms that the
// reference has held all the time, and [RefLost] otherwise. Further calls return
// the same.
func (r *Ref) Unref(ctx context.Context) error {
	r.once.Do(func() {
		r.stop()
		<-r.done
		_, err := r.client.callKey(ctx, r.key, false, func(ctx context.Context, via *router.Router, b shard.BucketID) ([]byte, error) {
			return nil, via.Unref(ctx, b, r.id)
		})
		if err != nil {
			r.err = newError(RefLost, "the reference may have ended early: %v", err)
		}
	})
	return r.err
}
