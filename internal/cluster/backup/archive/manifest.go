package archive

import (
	"context"
	"crypto/hmac"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"strings"
	"sync/atomic"
	"time"
)

const (
	// format is the version of everything that this package stores.
	format = 1

	manifestDir, dataDir, lockDir = "backups", "data", "locks"
	maxManifest                   = 16 << 20
)

// Manifest describes a backup.
type Manifest struct {
	Format int    `json:"format"`
	ID     string `json:"id"`
	Source
	Succession
	// Key is the ID of its key.
	Key string `json:"key"`
	Counts
	// Bytes is the size of its rows, Stored that of the files that it needs, and Added that of those which it wrote.
	Bytes  int64  `json:"bytes"`
	Stored int64  `json:"stored"`
	Added  int64  `json:"added"`
	Index  []Blob `json:"index"`
	// Census is ByQueue in packed form. It has no file of its own, because a prune by an older version would delete that.
	Census []byte `json:"census,omitempty"`

	mac, body []byte
	arrived   *atomic.Int64 // how much of Added has been stored, while it is being written
}

// Source says where the rows of a backup are from.
type Source struct {
	Time         time.Time `json:"time"`
	Cluster      string    `json:"cluster"`
	Store        string    `json:"store,omitempty"`
	BucketCount  uint32    `json:"bucket_count"`
	FeatureLevel uint32    `json:"feature_level"`
	Version      string    `json:"version"`
	// RestoredFrom is the ID of the backup that the store was filled from, if that is known.
	RestoredFrom string `json:"restored_from,omitempty"`
	// SequenceCeiling lets the restore of another backup begin above the sequence numbers of this one.
	SequenceCeiling uint64 `json:"sequence_ceiling,omitempty"`
	// OldestQueue is when the oldest of its queues was created. It serves to place a new backup, and is not stored.
	OldestQueue time.Time `json:"-"`
}

// Origin names the store that the rows are from. A cluster that has lost its data and started again is another one.
func (s Source) Origin() string { return strings.TrimSuffix(s.Cluster+"/"+s.Store, "/") }

// Counts counts what a backup contains.
type Counts struct {
	Rows    int64 `json:"rows"`
	Tasks   int64 `json:"tasks"`
	Queues  int64 `json:"queues"`
	APIKeys int64 `json:"api_keys"`
	// Kept counts the ended tasks that are kept whole. Backups of release 0.5 and earlier do not say.
	Kept int64 `json:"kept_tasks,omitempty"`
	// ByQueue has the tasks of some or all queues of a new backup. Archive.Census reads it back.
	ByQueue map[string]int64 `json:"-"`
}

// Encrypted reports whether the backup needs a key.
func (m *Manifest) Encrypted() bool { return m.Key != plain }

// envelope is the file of a manifest. The checksum finds damage without the key, and the MAC finds forgeries with it.
type envelope struct {
	Backup json.RawMessage `json:"backup"`
	SHA256 string          `json:"sha256"`
	MAC    string          `json:"mac"`
}

// idPattern is the time in UTC, and a random suffix.
var idPattern = regexp.MustCompile(`^\d{8}T\d{6}Z-[0-9a-f]{6}$`)

// IsID reports whether a text has the form of a backup's ID.
func IsID(text string) bool { return idPattern.MatchString(text) }

func manifestPath(id string) string { return manifestDir + "/" + id + ".json" }

func (a *Archive) putManifest(ctx context.Context, m *Manifest) error {
	body, err := json.Marshal(m)
	if err != nil {
		return err
	}
	file, err := json.Marshal(envelope{body, (*Key)(nil).sum(body), a.Key.sum(body)})
	if err != nil {
		return err
	}
	m.body, m.mac = body, []byte(a.Key.sum(body))
	return a.Location.Put(ctx, manifestPath(m.ID), append(file, '\n'))
}

// Get reads a manifest, which needs no key.
func (a *Archive) Get(ctx context.Context, id string) (*Manifest, error) {
	file, err := []byte(nil), fs.ErrNotExist
	if idPattern.MatchString(id) {
		file, err = a.Location.Get(ctx, manifestPath(id), maxManifest)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errorOf(ErrNotFound, "%s has no backup %.80q", a.Location, id)
	} else if err != nil {
		return nil, err
	}
	var e envelope
	var head struct{ Format int }
	if json.Unmarshal(file, &e) != nil || (*Key)(nil).sum(e.Backup) != e.SHA256 || json.Unmarshal(e.Backup, &head) != nil {
		return nil, damaged(id, errorOf(ErrDamaged, "%s does not match its checksum", manifestPath(id)))
	}
	if head.Format > format {
		return nil, errorOf(ErrRefused, "backup %s has format %d, and this version supports only %d; use a newer one", id, head.Format, format)
	}
	m := &Manifest{mac: []byte(e.MAC), body: e.Backup}
	if json.Unmarshal(e.Backup, m) != nil || m.ID != id {
		return nil, damaged(id, errorOf(ErrDamaged, "%s is not its manifest", manifestPath(id)))
	}
	return m, nil
}

// damaged names the backup in an error of that kind.
func damaged(id string, err error) error {
	if errors.Is(err, ErrDamaged) {
		return fmt.Errorf("backup %s is damaged: %w", id, err)
	}
	return err
}

// authenticate returns nil if a manifest was written with a key.
func authenticate(m *Manifest, key *Key) error {
	switch {
	case m.Key == key.ID() && hmac.Equal(m.mac, []byte(key.sum(m.body))):
		return nil
	case m.Key == key.ID():
		return damaged(m.ID, errorOf(ErrDamaged, "its manifest has been changed"))
	case key == nil:
		return errorOf(ErrRefused, "backup %s is encrypted; pass its key with --key-file", m.ID)
	// Whoever can write to the location could have put it there.
	case !m.Encrypted():
		return errorOf(ErrRefused, "backup %s is not encrypted, so the key cannot vouch for it; to use it anyway, pass --key-file ''", m.ID)
	}
	return errorOf(ErrRefused, "backup %s was encrypted with another key (ID %.16s; this one is %s)", m.ID, m.Key, key.ID())
}

// Entry is a backup in a list. Manifest is nil if Err says why it cannot be read.
type Entry struct {
	ID       string
	Manifest *Manifest
	Err      error
}

// List returns the backups in the order in which they were made. One that was interrupted has no manifest, and is not among them.
func (a *Archive) List(ctx context.Context) (all []Entry, err error) {
	err = a.Location.List(ctx, manifestDir, func(o Object) error {
		id := strings.TrimSuffix(strings.TrimPrefix(o.Name, manifestDir+"/"), ".json")
		if !idPattern.MatchString(id) || o.Name != manifestPath(id) {
			return nil
		}
		switch m, err := a.Get(ctx, id); {
		case errors.Is(err, ErrNotFound): // A prune has just removed it.
		case err == nil || errors.Is(err, ErrDamaged) || errors.Is(err, ErrRefused):
			all = append(all, Entry{id, m, err})
		default:
			return err
		}
		return nil
	})
	return inOrder(all), err
}

const idTime = "20060102T150405Z"

// time is exact if the manifest can be read. Otherwise it is the end of the ID's second, so that the backup is not passed over.
func (e Entry) time() time.Time {
	if e.Manifest != nil {
		return e.Manifest.Time
	}
	second, _, _ := strings.Cut(e.ID, "-")
	t, _ := time.Parse(idTime, second)
	return t.Add(time.Second - 1)
}
