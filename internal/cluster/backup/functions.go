package backup

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/access/keys"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/fence"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/record"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// format begins the rows of this package, and the arguments of its write functions.
const format = 1

// The functions in the store, with the rest of their arguments. What they do with given arguments must never change.
const (
	fnPut      = "backup.put"      // key 1 | message
	fnIdentify = "backup.identify" // an ID, unless the store has one; returns the store's
	fnAdvance  = "backup.advance"  // length 4 | old v1.StoredRestore | new one
	fnLoad     = "backup.load"     // attempt 8 | records
	fnWipe     = "backup.wipe"     // attempt 8 | spaces
	fnRepair   = "backup.repair"   // attempt 8 | rows.Batch; from feature level 4 on
	fnFill     = "backup.fill"     // records of kept bodies; from feature level 6 on
	fnUsed     = "backup.used"     // a read without arguments; returns the spaces that keep a store from being empty
)

// Register adds the functions of this package to a store's registry.
func Register(r *storage.Registry) {
	r.RegisterVersioned(fnPut, put, known)
	r.RegisterVersioned(fnIdentify, identify, known)
	r.RegisterVersioned(fnFill, fill, known)
	r.RegisterRestore(fnAdvance, advance, known)
	r.RegisterRestore(fnLoad, load, known)
	r.RegisterRestore(fnWipe, wipe, known)
	r.RegisterRestore(fnRepair, applyRepair, known)
	r.RegisterRead(fnUsed, used)
}

func known(args []byte) error {
	if len(args) > 0 && args[0] != format {
		return fmt.Errorf("backup: the arguments have version %d, but this program supports only version %d", args[0], format)
	}
	return nil
}

var (
	errArguments = errors.New("backup: the arguments are too short")
	errTakenOver = reason.New(codes.FailedPrecondition, reason.RestoreRefused, nil,
		"another restore has taken over or aborted this one, or a replica set was added meanwhile")
)

func put(tx *storage.Tx, args []byte) ([]byte, error) {
	if len(args) < 2 {
		return nil, errArguments
	}
	return nil, tx.Put(stateSpace, stateHash, args[1:2], append([]byte{format}, args[2:]...))
}

func identify(tx *storage.Tx, args []byte) ([]byte, error) {
	if len(args) < 2 {
		return nil, errArguments
	}
	if row, _, err := tx.Get(stateSpace, []byte{keyStore}); err != nil || len(row) > 1 {
		return bytes.Clone(bytes.TrimPrefix(row, []byte{format})), err
	}
	return bytes.Clone(args[1:]), tx.Put(stateSpace, stateHash, []byte{keyStore}, args)
}

func appendSized(b, field []byte) []byte {
	return append(binary.BigEndian.AppendUint32(b, uint32(len(field))), field...)
}

func advance(tx *storage.Tx, args []byte) ([]byte, error) {
	if len(args) < 5 || int(binary.BigEndian.Uint32(args[1:])) > len(args)-5 {
		return nil, errArguments
	}
	end := 5 + int(binary.BigEndian.Uint32(args[1:]))
	from, to := args[5:end], args[end:]
	row, _, err := tx.Get(stateSpace, []byte{keyRestore})
	if err != nil {
		return nil, err
	}
	// A call that is repeated finds what it has written.
	if stored := bytes.TrimPrefix(row, []byte{format}); !bytes.Equal(stored, from) && !bytes.Equal(stored, to) {
		return nil, errTakenOver
	}
	return nil, tx.Put(stateSpace, stateHash, []byte{keyRestore}, append([]byte{format}, to...))
}

// attemptArgs begins the arguments of a function that only one attempt may call.
func attemptArgs(attempt uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{format}, attempt)
}

// checkAttempt returns the rest of such arguments.
func checkAttempt(tx *storage.Tx, args []byte) ([]byte, error) {
	if len(args) < 9 {
		return nil, errArguments
	}
	if attempt := storage.RestoreOf(tx); attempt == 0 || attempt != binary.BigEndian.Uint64(args[1:]) {
		return nil, errTakenOver
	}
	return args[9:], nil
}

func load(tx *storage.Tx, args []byte) ([]byte, error) {
	records, err := checkAttempt(tx, args)
	if err != nil {
		return nil, err
	}
	return nil, record.Each(records, func(r record.Record) error {
		if r.Deletes() || r.Bucket() != uint32(tx.Bucket()) {
			return record.ErrInvalid
		}
		key, hash, value := r.Row()
		return tx.Put(shard.Space(r.Space()), hash, key, value)
	})
}

// fill replaces placeholders by their bodies.
func fill(tx *storage.Tx, args []byte) ([]byte, error) {
	if len(args) < 1 {
		return nil, errArguments
	}
	return nil, record.Each(args[1:], func(r record.Record) error {
		if r.Deletes() {
			return record.ErrInvalid
		}
		key, hash, body := r.Row()
		stored, _, err := tx.Get(rows.SpaceKeptBodies, key)
		if err != nil || !rows.IsPlaceholderFor(stored, body) {
			return err
		}
		return tx.Put(rows.SpaceKeptBodies, hash, key, body)
	})
}

func applyRepair(tx *storage.Tx, args []byte) ([]byte, error) {
	batch, err := checkAttempt(tx, args)
	if err != nil {
		return nil, err
	}
	return fence.Apply(tx, batch)
}

func wipe(tx *storage.Tx, args []byte) ([]byte, error) {
	spaces, err := checkAttempt(tx, args)
	for _, space := range spaces {
		if err == nil {
			err = tx.DeleteRange(shard.Space(space), nil, nil)
		}
	}
	return nil, err
}

func used(v *storage.View, _ []byte) (result []byte, err error) {
	spaces, err := storage.SpacesOf(v)
	for _, space := range spaces {
		switch space {
		// A new cluster may need a key before anybody can restore into it.
		case stateSpace, keys.SpaceKeys, keys.SpaceUses, keys.SpaceMarks:
		default:
			result = append(result, byte(space))
		}
	}
	return result, err
}
