package keys

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/base/clustertime"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

const (
	// readEvery is how often a node reads the keys. A revoked key is refused within a second.
	readEvery = 500 * time.Millisecond
	// readPause is the least time between two reads, however many unknown keys arrive.
	readPause = 50 * time.Millisecond
	// callTime bounds every call of the store.
	callTime = 10 * time.Second
	// maxNameBytes is the length of the longest name of a key.
	maxNameBytes = 255
	// maxKeyBytes limits a key with all its grants, because every node keeps all keys in memory.
	maxKeyBytes = 32 << 10
	// maxValid is the longest time for which a key can be valid.
	maxValid = 100 * 365 * 24 * time.Hour
)

// Options of New.
type Options struct {
	// Router reaches the store. Required.
	Router *router.Router
	// File remembers the keys between restarts; empty for a node that keeps nothing.
	File string
	// Root has keys that are always valid, with all rights, one on each line; empty for none.
	Root string
	// Level is the feature level; nil for the newest.
	Level *feature.Gate
	// Clock says when keys expire; nil for the machine's.
	Clock *clustertime.Clock
	// Logger gets what goes wrong. Required.
	Logger *slog.Logger
}

// Service implements v1.AccessService, and follows the keys in the store. It is safe for
// concurrent use.
type Service struct {
	v1.UnimplementedAccessServiceServer

	opts      Options
	lookups   *lookups
	root      []access.Entry
	directory atomic.Pointer[access.Directory]
	known     chan struct{} // closed when there is a directory
	read      atomic.Bool   // The store has answered at least once.
	firstRead chan struct{} // closed when read is set
	uses      sync.Map      // from the ID of a key to the row of a use that is not stored yet

	mu      sync.Mutex     // held by who reads the keys
	entries []access.Entry // those read last
	saved   []byte         // what the file has
	marks   marks          // read only while the store has no keys
	lost    bool           // see stayClosed
}

// New makes the service. It starts with the root key and those that the file remembers. Call Read
// or Follow to learn those in the store.
func New(o Options) (*Service, error) {
	s := &Service{opts: o, lookups: newLookups(), known: make(chan struct{}), firstRead: make(chan struct{})}
	for key := range strings.FieldsSeq(o.Root) {
		id, err := access.ParseKey(key)
		if err != nil {
			return nil, err
		}
		s.root = append(s.root, access.Entry{ID: id, Hash: sha256.Sum256([]byte(key)), Name: "root", Grants: []access.Grant{{Rights: access.Admin}}})
	}
	var err error
	s.entries, s.saved, err = load(o.File)
	if errors.Is(err, errDamaged) {
		// The keys in the store count; until they are read, the node lets nobody in.
		o.Logger.Warn("the API key cache file is damaged; it will be rewritten once the store is reachable", "file", o.File)
	} else if err != nil {
		return nil, err
	}
	if s.root != nil || s.saved != nil {
		s.publish()
	}
	return s, nil
}

// Directory returns who may do what; nil when nobody has told the node yet.
func (s *Service) Directory() *access.Directory { return s.directory.Load() }

// HasRead reports whether the node has read the keys from the store. Before that, the directory may
// lack valid ones.
func (s *Service) HasRead() bool { return s.read.Load() }

// FirstRead returns a channel that is closed when HasRead becomes true.
func (s *Service) FirstRead() <-chan struct{} { return s.firstRead }

// Wait returns who may do what, as soon as the node knows it; nil when ctx ends before.
func (s *Service) Wait(ctx context.Context) *access.Directory {
	select {
	case <-s.known:
	case <-ctx.Done():
	}
	return s.directory.Load()
}

// publish makes a directory of what is known now.
func (s *Service) publish() {
	before := s.directory.Load()
	entries := slices.Concat(s.entries, s.root)
	if s.lost {
		entries = append(entries, nobody)
	}
	s.directory.Store(access.NewDirectory(entries, s.opts.Clock.Now(), before))
	if before == nil {
		close(s.known)
	}
}

// Follow reads the keys again and again, and stores their uses, until ctx ends.
func (s *Service) Follow(ctx context.Context) {
	var storing sync.WaitGroup
	defer storing.Wait()
	storing.Go(func() { s.keepStoringUses(ctx) })
	failing := false
	s.lookups.serve(ctx, func() error {
		err := s.Read(ctx)
		// A store that is not reached is reported elsewhere; here it matters only that old keys stay in use.
		if err != nil && ctx.Err() == nil && !failing && s.Directory() != nil {
			s.opts.Logger.Warn("cannot read the API keys; using the cached ones", "err", err)
		}
		failing = err != nil
		return err
	})
}

// Read takes over the keys that are in the store.
func (s *Service) Read(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	found, m, err := s.list(ctx)
	expiring := slices.ContainsFunc(s.entries, func(e access.Entry) bool { return !e.Expires.IsZero() })
	if err != nil {
		if expiring {
			s.publish() // Keys expire without the store, too.
		}
		return err
	}
	s.marks = m
	if len(found) == 0 && m.newest(s.entries) > m.revoked {
		s.stayClosed(ctx)
	} else if now := pack(found); s.lost || s.saved == nil || !bytes.Equal(now, s.saved) {
		if err := save(s.opts.File, now); err != nil {
			s.opts.Logger.Warn("cannot cache the API keys; after a restart they will be unavailable until the store is reachable", "err", err)
		}
		s.saved, s.lost = now, false
		s.entries = make([]access.Entry, len(found))
		for i, k := range found {
			s.entries[i] = k.entry()
		}
		s.publish()
	} else if s.Directory() == nil || expiring {
		s.publish() // a key may have expired
	}
	if !s.read.Swap(true) {
		close(s.firstRead)
	}
	return nil
}

func (s *Service) bucket() shard.BucketID { return shard.BucketOf(hash, s.opts.Router.BucketCount()) }

// list reads all keys from the master of their bucket, or the marks if there are none.
func (s *Service) list(ctx context.Context) (found []stored, m marks, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	err = s.opts.Router.View(ctx, s.bucket(), s.opts.Router.Polling(s.bucket(), router.CallRW), func(v *storage.View) error {
		found = nil // a view runs again when the bucket moves
		var bad error
		err := v.Scan(space, nil, nil, false, func(_, row []byte) bool {
			var k stored
			if k, bad = decode(row); bad == nil {
				found = append(found, k)
			}
			return bad == nil
		})
		if err == nil && len(found) == 0 {
			m, err = readMarks(v)
		}
		return errors.Join(err, bad)
	})
	return found, m, err
}

func (s *Service) CreateKey(ctx context.Context, req *v1.CreateKeyRequest) (*v1.CreateKeyResponse, error) {
	if s.root != nil && s.opts.Level.Level() >= feature.ExtensibleRows {
		return s.createWith(ctx, fnBeside, req)
	}
	return s.createWith(ctx, fnCreate, req)
}

// CreateFirstKey is CreateKey for a caller without a credential. The store decides whether the key is the first,
// because this node learns of others only a moment later.
func (s *Service) CreateFirstKey(ctx context.Context, req *v1.CreateKeyRequest) (*v1.CreateKeyResponse, error) {
	return s.createWith(ctx, fnFirst, req)
}

func (s *Service) createWith(ctx context.Context, fn string, req *v1.CreateKeyRequest) (*v1.CreateKeyResponse, error) {
	if err := checkCreate(req); err != nil {
		return nil, err
	}
	id, secret, err := access.NewKey(rand.Reader)
	if err != nil {
		return nil, err
	}
	now := s.opts.Clock.Now()
	key := &v1.AccessKey{Id: id, Name: req.GetName(), Grants: req.GetGrants(), CreateTime: timestamppb.New(now)}
	if d := req.GetValidFor(); d != nil {
		key.ExpireTime = timestamppb.New(now.Add(d.AsDuration()))
	}
	row, err := encode(key, sha256.Sum256([]byte(secret)))
	if err != nil {
		return nil, err
	}
	args := append([]byte{version}, id...)
	if err := s.write(ctx, fn, append(args, row...)); err != nil {
		return nil, err
	}
	return &v1.CreateKeyResponse{Key: key, Secret: secret}, nil
}

func checkCreate(req *v1.CreateKeyRequest) error {
	if n := len(req.GetName()); n == 0 || n > maxNameBytes {
		return invalid("name", "the name has %d bytes; it needs 1 to %d", n, maxNameBytes)
	}
	if n := len(req.GetGrants()); n == 0 || n > access.MaxGrants {
		return invalid("grants", "the key has %d grants; it needs 1 to %d", n, access.MaxGrants)
	}
	if n := proto.Size(req); n > maxKeyBytes {
		return invalid("grants", "the key and its grants have %d bytes; the limit is %d", n, maxKeyBytes)
	}
	for _, g := range req.GetGrants() {
		for _, r := range g.GetRights() {
			if r <= v1.Right_RIGHT_UNSPECIFIED || r > v1.Right_RIGHT_ADMIN {
				return invalid("grants", "%v is not a right", r)
			}
		}
		grant := access.GrantOf(g)
		if err := grant.Check(); err != nil {
			return invalid("grants", "%v", err)
		}
	}
	if d := req.GetValidFor(); d != nil && (!d.IsValid() || d.AsDuration() < time.Second || d.AsDuration() > maxValid) {
		return invalid("valid_for", "a key can be valid for 1 second to 100 years")
	}
	return nil
}

func invalid(field, format string, args ...any) error {
	return reason.New(codes.InvalidArgument, reason.InvalidRequest, map[string]string{"field": field}, format, args...)
}

func (s *Service) ListKeys(ctx context.Context, _ *v1.ListKeysRequest) (*v1.ListKeysResponse, error) {
	found, _, err := s.list(ctx)
	if err != nil {
		return nil, userError(err)
	}
	resp := &v1.ListKeysResponse{}
	for _, k := range found {
		resp.Keys = append(resp.Keys, k.key)
	}
	if err := s.addUses(ctx, resp.Keys); err != nil {
		return nil, userError(err)
	}
	return resp, nil
}

func (s *Service) RevokeKey(ctx context.Context, req *v1.RevokeKeyRequest) (*v1.RevokeKeyResponse, error) {
	if (req.GetId() == "") != req.GetAll() {
		return nil, invalid("id", "set either the ID of a key or all")
	}
	id := access.KeyID(req.GetId())
	if slices.ContainsFunc(s.root, func(e access.Entry) bool { return e.ID == id }) {
		return nil, invalid("id", "this is the root key; to revoke it, replace access.root_key_file and restart the nodes")
	}
	var err error
	if req.GetAll() {
		err = s.revokeAll(ctx)
	} else {
		err = s.write(ctx, fnRevoke, append([]byte{version}, id...))
	}
	if err != nil {
		return nil, err
	}
	return &v1.RevokeKeyResponse{}, nil
}

func (s *Service) call(ctx context.Context, fn string, args []byte) error {
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	_, err := s.opts.Router.Call(ctx, s.bucket(), router.CallRW, fn, args)
	return err
}

func (s *Service) write(ctx context.Context, fn string, args []byte) error {
	if err := s.call(ctx, fn, args); err != nil {
		return userError(err)
	}
	// The next call to this node finds it done. If that fails, Follow will see to it.
	if err := s.Read(ctx); err != nil {
		s.opts.Logger.Debug("cannot read the API keys after a change", "err", err)
	}
	return nil
}

// userError gives the errors of the store a reason.
func userError(err error) error {
	if reason.Of(err) != "" {
		return reason.From(err) // gRPC does not find the reason in an error of the store
	}
	return reason.New(codes.Unavailable, reason.StorageFailed, nil, "the API keys cannot be reached: %v", err)
}
