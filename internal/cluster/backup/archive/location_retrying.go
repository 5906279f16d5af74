package archive

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/switchyard-dev/switchyard/retry/pace"
)

// retryTime is how long a request is repeated after its first failure.
const retryTime = 5 * time.Minute

// errPassing is the kind of a location's errors that may go away by themselves.
var errPassing = errors.New("passing failure")

// retrying is a location that repeats requests after transient failures.
type retrying struct {
	Location
	notify func(string)
}

func (p retrying) retry(ctx context.Context, request func() error) error {
	err := request()
	failed := time.Now()
	told := false
	for pause := pace.Jittered(100*time.Millisecond, 10*time.Second); errors.Is(err, errPassing); err = request() {
		if waited := time.Since(failed); waited > retryTime {
			return fmt.Errorf("%w; gave up after %v", err, retryTime)
		} else if waited > time.Second && !told {
			told = true
			p.notify(fmt.Sprintf("%v; trying again for up to %v", err, retryTime))
		}
		if !pause.Sleep(ctx) {
			return ctx.Err()
		}
	}
	return err
}

func (p retrying) Put(ctx context.Context, name string, data []byte) error {
	return p.retry(ctx, func() error { return p.Location.Put(ctx, name, data) })
}

func (p retrying) Get(ctx context.Context, name string, limit int64) (data []byte, err error) {
	err = p.retry(ctx, func() (err error) {
		data, err = p.Location.Get(ctx, name, limit)
		return err
	})
	return data, err
}

// List gets the whole list first, so that fn sees no object twice.
func (p retrying) List(ctx context.Context, dir string, fn func(Object) error) error {
	var all []Object
	err := p.retry(ctx, func() error {
		all = all[:0]
		return p.Location.List(ctx, dir, func(o Object) error {
			all = append(all, o)
			return nil
		})
	})
	for i := 0; err == nil && i < len(all); i++ {
		err = fn(all[i])
	}
	return err
}

func (p retrying) Delete(ctx context.Context, name string) error {
	return p.retry(ctx, func() error { return p.Location.Delete(ctx, name) })
}
