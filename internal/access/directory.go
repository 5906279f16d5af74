package access

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"slices"
	"time"
)

// Entry is an identity in a directory, and how it is recognised.
type Entry struct {
	// ID is that of its key.
	ID string
	// Hash is that of its key.
	Hash [sha256.Size]byte
	// Created is when a stored key was made.
	Created time.Time
	// Expires is when the key ends to be valid; the zero time stands for never.
	Expires time.Time

	Name   string
	Grants []Grant
}

// Directory has everybody who may do something. It does not change, so it can be used without a
// lock.
type Directory struct {
	keys map[string]known
	open bool
}

type known struct {
	entry    Entry
	identity *Identity
}

// NewDirectory makes a directory of the entries that are valid now. Identities whose entries did
// not change are taken over from the one before it; those that are gone are revoked. before can
// be nil.
func NewDirectory(entries []Entry, now time.Time, before *Directory) *Directory {
	d := &Directory{keys: make(map[string]known, len(entries)), open: len(entries) == 0}
	for _, e := range entries {
		if !e.Expires.IsZero() && !now.Before(e.Expires) {
			continue
		}
		var id *Identity
		if before != nil {
			if old, ok := before.keys[e.ID]; ok && old.entry.same(&e) {
				id = old.identity
			}
		}
		if id == nil {
			id = &Identity{Name: e.Name, Grants: e.Grants, Credential: APIKey, KeyID: e.ID}
			id.Valid, id.revoke = context.WithCancel(context.Background())
		}
		d.keys[e.ID] = known{entry: e, identity: id}
	}
	if before != nil {
		for id, old := range before.keys {
			if d.keys[id].identity != old.identity {
				old.identity.revoke()
			}
		}
	}
	return d
}

func (e *Entry) same(o *Entry) bool {
	return e.Hash == o.Hash && e.Expires.Equal(o.Expires) && e.Name == o.Name && slices.EqualFunc(e.Grants, o.Grants, func(a, b Grant) bool {
		return a.Rights == b.Rights && a.Namespace == b.Namespace && slices.Equal(a.Queues, b.Queues)
	})
}

// Open returns whether nobody was ever let in: then everybody may do everything. A directory whose
// last key has expired is not open.
func (d *Directory) Open() bool { return d.open }

// ByKey returns who owns a key, or nil.
func (d *Directory) ByKey(text string) *Identity {
	id, err := ParseKey(text)
	if err != nil {
		return nil
	}
	k, ok := d.keys[id]
	// The hash is compared in any case and in constant time, so the time of an answer tells nothing.
	sum := sha256.Sum256([]byte(text))
	if subtle.ConstantTimeCompare(sum[:], k.entry.Hash[:]) != 1 || !ok {
		return nil
	}
	return k.identity
}
