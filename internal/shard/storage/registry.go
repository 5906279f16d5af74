package storage

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/shard"
)

// WriteFunc changes rows of one bucket. It runs on every replica, in the order of the log, so it
// must be deterministic: its decisions may depend only on the rows, on args, and on tx.Time. If
// it returns an error or panics, its writes are discarded, and the caller gets the error. An
// error of tx.Get or tx.Scan that comes from the disk stops this member, whatever the function
// returns. The function must not keep args or tx, and its result must not share memory with what
// tx.Get returned.
//
// Members that run different versions of the program must still do the same. So what a function
// does with given arguments and rows never changes. New behaviour gets a new name, or a new
// version of the arguments; see RegisterVersioned. Members that do not know it stop there. A
// function that finds a row in an unknown version returns an error made by engine.Fatal, which
// also stops this member.
type WriteFunc func(tx *Tx, args []byte) ([]byte, error)

// ReadFunc reads rows of one bucket at one moment. It must not keep args or v, and its
// result must not share memory with what v.Get returned.
type ReadFunc func(v *View, args []byte) ([]byte, error)

// writeFunc is a registered write function.
type writeFunc struct {
	call WriteFunc
	// known is nil when all arguments are of one version.
	known func(args []byte) error
	// user is set if it is, or may call, a function of a user.
	user bool
	// data is set if it writes the rows of users; see disk_full.go.
	data bool
	// migration is set if it may write to a READONLY bucket.
	migration bool
	// restore is set if it may write while the replica set is closed for a restore.
	restore bool
}

// Registry holds functions by name. The built-in kv functions are in every one.
type Registry struct {
	mu     sync.Mutex
	frozen bool
	writes map[string]writeFunc
	reads  map[string]ReadFunc

	// Storages read these without the lock, once the registry is frozen.
	setWrites map[string]SetWriteFunc
	setReads  map[string]SetReadFunc
	retired   map[string]writeFunc
	listeners []func(shard.BucketID, shard.State)

	internal map[string]bool // see MarkInternal
	typed    map[string]*Typed
	users    []string // the functions registered after MarkInternal, sorted
}

// NewRegistry returns a registry with the built-in functions.
func NewRegistry() *Registry {
	r := &Registry{writes: map[string]writeFunc{}, reads: map[string]ReadFunc{}, setWrites: map[string]SetWriteFunc{}, setReads: map[string]SetReadFunc{}, retired: map[string]writeFunc{},
		typed: map[string]*Typed{}}
	registerKV(r)
	return r
}

// Register adds a write function for the rows of users, which may not add to full disks. Names have 1 to 255 bytes and must be unique over
// writes and reads; names that start with "_" are the storage's own. It panics on a bad
// name and after a storage was opened with the registry, because both are faults of the
// program.
func (r *Registry) Register(name string, fn WriteFunc) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.claim(name, fn == nil)
	r.writes[name] = writeFunc{call: fn, user: r.internal != nil, data: true}
}

// RegisterVersioned adds a write function whose arguments say their version; see Register. known returns an
// error for arguments in a version that fn does not know, and only for those: a call with them is refused before
// it is logged, and stops a member that finds it in the log, because others may know it. It is called by many
// goroutines with whatever a caller has sent, must not panic, and must not keep args.
func (r *Registry) RegisterVersioned(name string, fn WriteFunc, known func(args []byte) error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.claim(name, fn == nil)
	r.writes[name] = writeFunc{call: fn, known: known, user: r.internal != nil, data: r.internal != nil}
}

// ErrNotMigrated is what a write function returns, before it has written anything, if it finds rows of an earlier release.
var ErrNotMigrated error = reason.New(codes.Unavailable, reason.NotReady, nil, "the data is waiting for its migration from an earlier release; retry")

// RegisterRetired adds what a function did in an earlier release. It carries out the commands in the log that today's
// function of that name cannot: those whose arguments only known accepts, and those that meet ErrNotMigrated. New
// calls with the old arguments are refused.
func (r *Registry) RegisterRetired(name string, fn WriteFunc, known func(args []byte) error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.frozen {
		panic(fmt.Sprintf("storage: function %q was registered after a storage was opened", name))
	}
	r.retired[name] = writeFunc{call: fn, known: known}
}

// RegisterMigration is RegisterVersioned for a function that changes the format of rows and not what they say. It also
// runs on buckets that are READONLY.
func (r *Registry) RegisterMigration(name string, fn WriteFunc, known func(args []byte) error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.claim(name, fn == nil)
	r.writes[name] = writeFunc{call: fn, known: known, migration: true}
}

// RegisterRestore is RegisterVersioned for a function that also runs while the replica set is closed for a restore.
func (r *Registry) RegisterRestore(name string, fn WriteFunc, known func(args []byte) error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.claim(name, fn == nil)
	r.writes[name] = writeFunc{call: fn, known: known, restore: true}
}

// RegisterRead adds a read function; see Register.
func (r *Registry) RegisterRead(name string, fn ReadFunc) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.claim(name, fn == nil)
	r.reads[name] = fn
}

// RegisterSet adds a function that writes to many buckets at once; see Register.
func (r *Registry) RegisterSet(name string, fn SetWriteFunc) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.claim(name, fn == nil)
	r.setWrites[name] = fn
}

// RegisterSetRead adds a function that reads many buckets at once; see Register.
func (r *Registry) RegisterSetRead(name string, fn SetReadFunc) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.claim(name, fn == nil)
	r.setReads[name] = fn
}

// OnBucketState adds a listener for the states of a member's buckets; see Storage.announce.
func (r *Registry) OnBucketState(fn func(shard.BucketID, shard.State)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.check("OnBucketState", fn == nil)
	r.listeners = append(r.listeners, fn)
}

// MarkInternal declares that the functions registered so far, except the built-in kv functions,
// trust their arguments and must not be offered to users. Later ones are the users' functions.
func (r *Registry) MarkInternal() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.internal = map[string]bool{}
	for _, name := range slices.AppendSeq(slices.Collect(maps.Keys(r.writes)), maps.Keys(r.reads)) {
		r.internal[name] = !strings.HasPrefix(name, "kv.")
	}
}

// Internal reports whether a function is the storage's own or was marked by MarkInternal.
func (r *Registry) Internal(name string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.internal[name] || strings.HasPrefix(name, "_")
}

// Reserved reports whether a name looks like that of a function that some version of Switchyard could have: it is
// the storage's own, or shares the part before its first dot with one that was marked by MarkInternal.
func (r *Registry) Reserved(name string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	family, _, _ := strings.Cut(name, ".")
	for known := range r.internal {
		if strings.HasPrefix(known, family+".") {
			return true
		}
	}
	return strings.HasPrefix(name, "_")
}

// claim checks the name of a new function, and notes it if it is a user's.
func (r *Registry) claim(name string, missing bool) {
	r.check(name, missing)
	if r.internal != nil {
		i, _ := slices.BinarySearch(r.users, name)
		r.users = slices.Insert(r.users, i, name)
	}
}

func (r *Registry) check(name string, missing bool) {
	_, write := r.writes[name]
	_, read := r.reads[name]
	switch {
	case r.frozen:
		// A storage replays its log when it opens, so it must know all functions by then.
		panic(fmt.Sprintf("storage: function %q was registered after a storage was opened", name))
	case CheckName(name) != nil || strings.HasPrefix(name, "_"):
		// The underscore is reserved for system functions.
		panic(fmt.Sprintf("storage: invalid function name %q", name))
	case missing:
		panic(fmt.Sprintf("storage: function %q is nil", name))
	case write || read || r.setWrites[name] != nil || r.setReads[name] != nil:
		panic(fmt.Sprintf("storage: function %q is registered twice", name))
	}
}

// freeze ends the registering and returns the functions, to be read without a lock.
func (r *Registry) freeze() (map[string]writeFunc, map[string]ReadFunc) {
	r.mu.Lock()
	defer r.mu.Unlock()
	// A function that is registered later would be missing on this storage, and stop it when
	// another member logs a call of it.
	r.frozen = true
	return maps.Clone(r.writes), maps.Clone(r.reads)
}
