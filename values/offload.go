package values

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/client/valuecodec"
)

// A Store keeps large values. It must be safe for concurrent use. A name is the
// SHA-256 of its data, as 64 hexadecimal digits. Switchyard deletes nothing.
// The context of a call ends with its timeout.
type Store interface {
	// Put returns when the data is durable. It is also called for a name that
	// exists, whose time until expiry must then start again.
	Put(ctx context.Context, name string, data []byte) error
	// Get returns an error that matches fs.ErrNotExist, or no data, if the store
	// works and does not have the name. A task then waits until it is a day old.
	// After any other error, it waits without limit.
	Get(ctx context.Context, name string) ([]byte, error)
}

// OffloadOptions are the settings of Offload. Zero values select the defaults.
type OffloadOptions struct {
	// Above is the size in bytes above which a value goes to the store. The
	// default is 32 KiB, with which checkpoints stay within their limit too.
	Above int
	// MaxBytes is the size of the largest value. The default is 256 MiB.
	MaxBytes int
	// Timeout limits each call of the store. The default is a minute.
	Timeout time.Duration
}

// Offload returns a codec that puts large values into a store, so that the server
// gets only their names. It panics if the store is nil or an option is negative.
func Offload(store Store, opts OffloadOptions) switchyard.ValueCodec {
	if store == nil || opts.Above < 0 || opts.MaxBytes < 0 || opts.Timeout < 0 {
		panic("values: Offload needs a store, and options that are not negative")
	}
	opts.Above = cmp.Or(opts.Above, 32<<10)
	opts.MaxBytes = cmp.Or(opts.MaxBytes, 256<<20)
	opts.Timeout = cmp.Or(opts.Timeout, time.Minute)
	return &offload{store, opts, make(chan struct{}, maxCalls)}
}

// maxCalls limits the calls of a store in progress, including those that nobody waits for any more.
const maxCalls = 256

type offload struct {
	store Store
	OffloadOptions
	calls chan struct{}
}

func (o *offload) Name() string { return envelope.Offload }

func (o *offload) Encode(ctx context.Context, data []byte) ([]byte, error) {
	if len(data) > o.MaxBytes {
		return nil, fmt.Errorf("%w: it has %d bytes, but MaxBytes is %d", switchyard.ErrInvalidEnvelope, len(data), o.MaxBytes)
	}
	if len(data) <= o.Above {
		return nil, nil
	}
	name := nameOf(data)
	_, err := o.call(ctx, func(ctx context.Context) ([]byte, error) { return nil, o.store.Put(ctx, name, data) })
	if err != nil {
		return nil, fmt.Errorf("put %s: %w", name, err)
	}
	return []byte(name), nil
}

func (o *offload) Decode(ctx context.Context, reference []byte) ([]byte, error) {
	name := string(reference)
	if !isName(name) {
		return nil, fmt.Errorf("%w: its reference is not a SHA-256", switchyard.ErrInvalidEnvelope)
	}
	data, err := o.call(ctx, func(ctx context.Context) ([]byte, error) { return o.store.Get(ctx, name) })
	switch {
	case isMissing(err, name):
		return nil, fmt.Errorf("get %s: %w: %w", name, valuecodec.ErrMissing, err)
	case err != nil:
		return nil, fmt.Errorf("get %s: %w", name, err)
	case len(data) == 0:
		return nil, fmt.Errorf("get %s: %w: it has returned nothing", name, valuecodec.ErrMissing)
	case nameOf(data) != name:
		return nil, fmt.Errorf("%w: what the store has as %s does not have that hash", switchyard.ErrInvalidEnvelope, name)
	}
	return data, nil
}

// isMissing reports whether an error says that a value does not exist, and not some other file, such as the store's directory.
func isMissing(err error, name string) bool {
	if file, ok := errors.AsType[*fs.PathError](err); ok && !strings.Contains(file.Path, name) {
		return false
	}
	return errors.Is(err, fs.ErrNotExist)
}

// call returns in time even if the store ignores its context, as a stalled mount does.
func (o *offload) call(ctx context.Context, f func(context.Context) ([]byte, error)) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()
	select {
	case o.calls <- struct{}{}:
	case <-ctx.Done():
		return nil, fmt.Errorf("waiting for the store: %w", ctx.Err())
	}
	var data []byte
	var err error
	done := make(chan struct{})
	go func() {
		defer func() {
			if value := recover(); value != nil {
				err = fmt.Errorf("panic: %v", value)
			}
			<-o.calls
			close(done)
		}()
		data, err = f(ctx)
	}()
	select {
	case <-done:
		return data, err
	case <-ctx.Done():
		return nil, fmt.Errorf("the store has not answered: %w", ctx.Err())
	}
}

func nameOf(data []byte) string { return fmt.Sprintf("%x", sha256.Sum256(data)) }

func isName(name string) bool {
	return len(name) == 2*sha256.Size && strings.Trim(name, "0123456789abcdef") == ""
}
