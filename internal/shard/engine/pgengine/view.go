package pgengine

import (
	"errors"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pebblerows"
)

// snapshot returns a reader of the present rows. t may be nil.
func (t *term) snapshot(brief bool) (_ engine.Reader, release func() error, _ error) {
	if t == nil || !t.views.Enter() {
		return nil, nil, errNoRows
	}
	snap := t.rows.NewSnapshot()
	v := &view{t, pebblerows.NewReader(snap, brief)}
	return v, func() error {
		defer t.views.Leave()
		return v.check(errors.Join(v.rows.Close(), snap.Close()))
	}, nil
}

// view is a reader whose errors are those of the engine.
type view struct {
	t    *term
	rows *pebblerows.Reader
}

// check ends the term after a read that has failed, unless that is the cause. The caller then goes to the next master.
func (v *view) check(err error) error {
	if err == nil {
		return nil
	}
	v.t.fault(err)
	return v.t.e.notMaster()
}

func (v *view) Get(key []byte) ([]byte, bool, error) {
	value, ok, err := v.rows.Get(key)
	return value, ok, v.check(err)
}

func (v *view) Scan(from, to []byte, reverse bool, fn func(key, value []byte) bool) error {
	return v.check(v.rows.Scan(from, to, reverse, fn))
}
