package keys

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// space has the rows of keys.
const space = keyspace.APIKeys

// hash is the sharding hash of all keys, which lie in one bucket.
const hash uint32 = 0x61636373

// The spaces of the keys, of their last uses, and of the marks, for backups.
const (
	SpaceKeys  = space
	SpaceUses  = useSpace
	SpaceMarks = markSpace
)

// The functions in the store. What they do with given arguments must never change.
const (
	fnCreate = "access.key.create"
	fnBeside = "access.key.beside_root"
	fnFirst  = "access.key.first"
	fnRevoke = "access.key.revoke"
	fnUse    = "access.key.use"
	fnMark   = "access.key.mark"
)

// version begins every row and the arguments of every function.
const version = 1

// flagAdmin marks the rows of keys with the right access.Admin, so that the functions need not
// decode what another version of the program may have written.
const flagAdmin = 1

const (
	rowHead = 2 + sha256.Size
	// maxKeys bounds what every node reads twice a second.
	maxKeys = 10_000
)

var (
	errFirst   = reason.New(codes.FailedPrecondition, reason.AccessNeedsAdmin, nil, "the first key must have the right admin, so that keys can be managed without other credentials")
	errLast    = reason.New(codes.FailedPrecondition, reason.AccessNeedsAdmin, nil, "this is the last key with the admin right; create another one first, or revoke all keys together")
	errClosed  = reason.New(codes.Unauthenticated, reason.Unauthenticated, nil, "the first API key was just created, so this call now needs one")
	errNoKey   = reason.New(codes.NotFound, reason.AccessKeyNotFound, nil, "there is no key with this ID")
	errTooMany = reason.New(codes.ResourceExhausted, reason.Overloaded, nil, "the limit of %d keys has been reached", maxKeys)
)

// Register adds the functions to a store's registry.
func Register(r *storage.Registry) {
	r.RegisterVersioned(fnCreate, create, known)
	r.RegisterVersioned(fnBeside, createBesideRoot, known)
	r.RegisterVersioned(fnFirst, createFirst, known)
	r.RegisterVersioned(fnRevoke, revoke, known)
	r.RegisterVersioned(fnUse, use, known)
	r.RegisterVersioned(fnMark, mark, known)
}

// known returns an error for arguments of a later version; see storage.Registry.RegisterVersioned.
func known(args []byte) error {
	if len(args) > 0 && args[0] != version {
		return fmt.Errorf("access: the arguments have version %d, but this program supports only version %d", args[0], version)
	}
	return nil
}

// idBytes is the length of a key's id.
const idBytes = 8

// create adds a key. Its arguments are version | id | row.
func create(tx *storage.Tx, args []byte) ([]byte, error) { return add(tx, args, true) }

// createBesideRoot is create for a node with a root key, through which keys can always be managed.
func createBesideRoot(tx *storage.Tx, args []byte) ([]byte, error) { return add(tx, args, false) }

func add(tx *storage.Tx, args []byte, needsAdmin bool) ([]byte, error) {
	if len(args) < 1+idBytes+rowHead {
		return nil, errors.New("access: the arguments are too short")
	}
	id, row := args[1:1+idBytes], args[1+idBytes:]
	count, admins, err := survey(tx, nil)
	switch {
	case err != nil:
		return nil, err
	case count >= maxKeys:
		return nil, errTooMany
	case needsAdmin && admins == 0 && row[1]&flagAdmin == 0:
		return nil, errFirst
	}
	return nil, tx.Put(space, hash, id, row)
}

// createFirst is create, unless there is a key already.
func createFirst(tx *storage.Tx, args []byte) ([]byte, error) {
	if count, _, err := survey(tx, nil); err != nil {
		return nil, err
	} else if count > 0 {
		return nil, errClosed
	}
	return create(tx, args)
}

// revoke removes a key, or all of them. Its arguments are version | id, or version alone.
func revoke(tx *storage.Tx, args []byte) ([]byte, error) {
	if len(args) == 0 {
		return nil, errors.New("access: the arguments are too short")
	}
	id := args[1:]
	if len(id) == 0 {
		var all [][]byte
		if err := tx.Scan(space, nil, nil, false, func(key, _ []byte) bool { all = append(all, bytes.Clone(key)); return true }); err != nil {
			return nil, err
		}
		for _, key := range all {
			if err := tx.Delete(space, key); err != nil {
				return nil, err
			}
		}
		return nil, nil
	}
	row, ok, err := tx.Get(space, id)
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, errNoKey
	}
	if len(row) < rowHead || row[0] != version {
		return nil, errRow(row)
	}
	if row[1]&flagAdmin != 0 {
		if _, others, err := survey(tx, id); err != nil {
			return nil, err
		} else if others == 0 {
			return nil, errLast
		}
	}
	return nil, tx.Delete(space, id)
}

// survey counts the keys, and those with the right access.Admin, but for one.
func survey(tx *storage.Tx, without []byte) (count, admins int, err error) {
	var bad []byte
	err = tx.Scan(space, nil, nil, false, func(key, row []byte) bool {
		if len(row) < rowHead || row[0] != version {
			bad = append([]byte{0}, row...)
			return false
		}
		if !bytes.Equal(key, without) {
			count++
			if row[1]&flagAdmin != 0 {
				admins++
			}
		}
		return true
	})
	if err == nil && bad != nil {
		err = errRow(bad[1:])
	}
	return count, admins, err
}

// errRow stops a member that finds a row which others may understand.
func errRow(row []byte) error {
	if len(row) == 0 {
		return engine.Fatal(errors.New("access: a row is empty"))
	}
	return engine.Fatal(fmt.Errorf("access: a row of %d bytes has version %d, but this program supports only version %d", len(row), row[0], version))
}

// encode makes the row of a key.
func encode(key *v1.AccessKey, sum [sha256.Size]byte) ([]byte, error) {
	row := []byte{version, 0}
	for _, g := range key.GetGrants() {
		for _, r := range g.GetRights() {
			if r == v1.Right_RIGHT_ADMIN {
				row[1] |= flagAdmin
			}
		}
	}
	return proto.MarshalOptions{}.MarshalAppend(append(row, sum[:]...), key)
}

// stored is a key as its row has it.
type stored struct {
	row  []byte
	hash [sha256.Size]byte
	key  *v1.AccessKey
}

// decode takes a copy of the row.
func decode(row []byte) (s stored, err error) {
	if len(row) < rowHead || row[0] != version {
		return s, errors.New("access: the row of a key has an unknown format")
	}
	s.row, s.key = bytes.Clone(row), &v1.AccessKey{}
	copy(s.hash[:], row[2:])
	return s, proto.Unmarshal(row[rowHead:], s.key)
}

// entry is how the directory has a key.
func (s stored) entry() access.Entry {
	e := access.Entry{ID: s.key.GetId(), Hash: s.hash, Name: s.key.GetName(), Created: s.key.GetCreateTime().AsTime()}
	if at := s.key.GetExpireTime(); at != nil {
		e.Expires = at.AsTime()
	}
	for _, g := range s.key.GetGrants() {
		e.Grants = append(e.Grants, access.GrantOf(g))
	}
	return e
}
