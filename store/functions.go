package store

import (
	"fmt"
	"time"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// Functions registers the functions of a program in the store of a node.
// server.New passes it to the program. All storage nodes of a cluster need the
// same functions. A write function fails with [FunctionNotFound] while a
// running member of the replica set lacks it.
type Functions struct{ registry *storage.Registry }

// WriteFunc changes rows of a bucket. It runs on every member of a replica set,
// in the order of the log, and must have the same result on each. It can
// therefore only depend on args, the rows and tx.Time. Once a function has been
// called, its behaviour must not change; register new behaviour under a new
// name.
//
// If the function returns an error or panics, its changes are discarded, and
// the caller gets [FunctionFailed] with the text. If callers need to handle an
// outcome, return it as a result instead. A result of more than 64 MiB counts
// as an error.
//
// The function must not keep tx or args, and its result must not share memory
// with values from tx.Get.
type WriteFunc func(tx Tx, args []byte) (result []byte, err error)

// ReadFunc reads rows of a bucket, as of a single moment. It runs on one
// member, concurrently with others. It must not keep v or args, and its result
// must not share memory with values from v.Get.
type ReadFunc func(v View, args []byte) (result []byte, err error)

// Register registers a write function. The name has 1 to 255 bytes of UTF-8,
// must not start with "_", and must be unique among read and write functions.
// Use a prefix, as in "bands.insert". An invalid name is a programming error,
// so Register panics.
func (f *Functions) Register(name string, fn WriteFunc) {
	if fn == nil {
		panic(fmt.Sprintf("store: function %q is nil", name))
	}
	f.registry.Register(name, func(tx *storage.Tx, args []byte) ([]byte, error) { return fn(newTx(tx), args) })
}

// RegisterRead registers a read function. See Register.
func (f *Functions) RegisterRead(name string, fn ReadFunc) {
	if fn == nil {
		panic(fmt.Sprintf("store: function %q is nil", name))
	}
	f.registry.RegisterRead(name, func(v *storage.View, args []byte) ([]byte, error) { return fn(newView(v), args) })
}

// Space is a set of rows with separate keys, such as a table or an index. Its
// number is stored on disk, so it must never change.
type Space uint8

// FirstUserSpace is the first space that programs can use. The last one is 255.
// Switchyard uses the spaces below it, which Tx and View reject. Tasks also
// have rows in spaces 68 to 74, which Tx and View skip from feature level 5 on.
const FirstUserSpace Space = 64

// own returns the space as the storage numbers it.
func (s Space) own() (storage.Space, error) {
	if s < FirstUserSpace {
		return 0, &shard.Error{Code: shard.InvalidArguments, Reason: fmt.Sprintf("space %d is reserved; use %d or higher", s, FirstUserSpace)}
	}
	return storage.Space(s), nil
}

// Tx reads and writes the rows of one bucket, for a write function. Reads
// include the function's own changes, but a Scan does not see those made while
// it runs. A Tx can only be used while the function runs, on its goroutine.
//
// If a method returns an error, the function must return it. An error that
// comes from the disk stops the member in any case, because the member can no
// longer follow the others.
type Tx struct{ tx storage.UserTx }

func newTx(tx *storage.Tx) Tx { return Tx{tx.ForUser()} }

// Bucket returns the bucket on which the function was called.
func (t Tx) Bucket() Bucket { return Bucket(t.tx.Bucket()) }

// Time returns the time at which the master accepted the call. It is the same
// on every member, and never earlier than that of a previous call.
func (t Tx) Time() time.Time { return t.tx.Time() }

// Get returns the value of a row, and whether the row exists. The value must
// not be changed, and is valid until the next method call.
func (t Tx) Get(space Space, key []byte) (value []byte, ok bool, err error) {
	s, err := space.own()
	if err != nil {
		return nil, false, err
	}
	return t.tx.Get(s, key)
}

// Scan calls fn for each row of a space whose key is at least from and less
// than to, in ascending or descending order, until fn returns false. nil stands
// for the start or the end of the space. key and value must not be changed, and
// are valid until fn returns. fn can call Get.
func (t Tx) Scan(space Space, from, to []byte, reverse bool, fn func(key, value []byte) bool) error {
	s, err := space.own()
	if err != nil {
		return err
	}
	return t.tx.Scan(s, from, to, reverse, fn)
}

// Put writes a row, and replaces an existing one with the same key. of is the
// sharding key of the row, which must be the one with which the function was
// called. key and value are copied. A key can have 64 KiB, a value 16 MiB, and
// a function call can write 256 MiB; more fails the call with [InvalidArguments].
func (t Tx) Put(space Space, of ShardingKey, key, value []byte) error {
	s, err := space.own()
	if err != nil {
		return err
	}
	hash, err := of.Hash()
	if err != nil {
		return err
	}
	if of.newDecimal {
		// A member of an earlier release fails the call here, so all members must.
		if err := t.tx.Require(feature.DecimalSpellings); err != nil {
			return err
		}
	}
	return t.tx.Put(s, hash, key, value)
}

// Delete deletes a row if it exists.
func (t Tx) Delete(space Space, key []byte) error {
	s, err := space.own()
	if err != nil {
		return err
	}
	return t.tx.Delete(s, key)
}

// DeleteRange deletes the rows of a space whose key is at least from and less
// than to. nil stands for the start or the end of the space. The cost does not
// depend on the number of rows, but many deleted ranges slow down reads of the
// space for some time.
func (t Tx) DeleteRange(space Space, from, to []byte) error {
	s, err := space.own()
	if err != nil {
		return err
	}
	return t.tx.DeleteRange(s, from, to)
}

// View reads the rows of one bucket as of a single moment, for a read function.
// It can only be used while the function runs, on the goroutine of the
// function.
type View struct{ view storage.UserView }

func newView(v *storage.View) View { return View{v.ForUser()} }

// Bucket returns the bucket on which the function was called.
func (v View) Bucket() Bucket { return Bucket(v.view.Bucket()) }

// Get returns the value of a row, and whether the row exists. The value must
// not be changed, and is valid until the next method call.
func (v View) Get(space Space, key []byte) (value []byte, ok bool, err error) {
	s, err := space.own()
	if err != nil {
		return nil, false, err
	}
	return v.view.Get(s, key)
}

// Scan calls fn for rows of a space, like [Tx.Scan].
func (v View) Scan(space Space, from, to []byte, reverse bool, fn func(key, value []byte) bool) error {
	s, err := space.own()
	if err != nil {
		return err
	}
	return v.view.Scan(s, from, to, reverse, fn)
}
