package storage

import (
	"bytes"
	"fmt"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/shard"
)

// UserView is a View for a user's function, which does not see the rows of tasks in the users' spaces.
type UserView struct{ *View }

// ForUser hides the rows of tasks for the rest of the call.
func (v *View) ForUser() UserView {
	v.r = &userReader{r: v.r, bucket: v.bucket}
	return UserView{v}
}

// Level returns the feature level of the replica set.
func (v *View) Level() (feature.Level, error) { return storedLevel(v.r) }

// UserTx is a Tx for a user's function. It sees its own writes, and neither sees nor changes the rows of tasks in the users' spaces.
type UserTx struct {
	*Tx
	stored *userReader
}

// ForUser hides the rows of tasks for the rest of the call.
func (t *Tx) ForUser() UserTx {
	stored := &userReader{r: t.r, bucket: t.bucket}
	t.r = stored
	t.member = nil
	t.SeeOwnWrites()
	return UserTx{t, stored}
}

// Require returns an error if the replica set's level, at the command's place in the log, is too low for a feature.
func (t UserTx) Require(name string) error {
	f, _ := feature.Named(name)
	level, err := storedLevel(t.stored.r)
	if err != nil || level >= f.Level {
		return err
	}
	return &shard.Error{Code: shard.InvalidArguments, Bucket: t.bucket,
		Reason: fmt.Sprintf("%s needs feature level %d; upgrade all nodes, then run: %s", name, f.Level, feature.FinishCommand)}
}

// Get returns a copy of the value. Functions pass it to writes, which here may read first, and so release the engine's memory.
func (t UserTx) Get(space Space, key []byte) (value []byte, ok bool, err error) {
	value, ok, err = t.Tx.Get(space, key)
	return bytes.Clone(value), ok, err
}

// Put refuses the key of a task's row.
func (t UserTx) Put(space Space, hash uint32, key, value []byte) error {
	hidden, err := t.stored.hides(space, key)
	if err != nil {
		return err
	}
	if hidden {
		return &shard.Error{Code: shard.InvalidArguments, Bucket: t.bucket,
			Reason: fmt.Sprintf("in space %d, keys that begin with %.8x belong to a queue; use another key or space", space, key)}
	}
	return t.Tx.Put(space, hash, key, value)
}

// Delete treats a task's row as one that does not exist.
func (t UserTx) Delete(space Space, key []byte) error {
	if hidden, err := t.stored.hides(space, key); hidden || err != nil {
		return err
	}
	return t.Tx.Delete(space, key)
}

// DeleteRange deletes the parts of the range that lie between the partitions' rows.
func (t UserTx) DeleteRange(space Space, from, to []byte) error {
	uids, err := t.stored.hiddenPrefixes(space)
	if err != nil {
		return err
	}
	for _, uid := range uids {
		if to != nil && bytes.Compare(to, uid) <= 0 {
			break
		}
		if bytes.Compare(from, uid) < 0 {
			if err := t.Tx.DeleteRange(space, from, uid); err != nil {
				return err
			}
		}
		end := prefixEnd(uid)
		if end == nil || (to != nil && bytes.Compare(to, end) <= 0) {
			return nil
		}
		if bytes.Compare(from, end) < 0 {
			from = end
		}
	}
	return t.Tx.DeleteRange(space, from, to)
}
