package archive

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
)

// Location is a place for backups. Names of objects are paths with slashes.
type Location interface {
	// String is how the user names it.
	String() string
	// Put stores an object durably, whole or not at all.
	Put(ctx context.Context, name string, data []byte) error
	// Get returns the first limit bytes of an object, or fs.ErrNotExist.
	Get(ctx context.Context, name string, limit int64) ([]byte, error)
	// List calls fn with the objects below a directory, which need not exist, in any order. The location itself must.
	List(ctx context.Context, dir string, fn func(Object) error) error
	// Delete removes an object, if it exists.
	Delete(ctx context.Context, name string) error
}

// Object is an entry of a list.
type Object struct {
	Name     string
	Size     int64
	Modified time.Time
}

// Locate returns the location for a directory or an s3:// URL. It makes no request. notify gets warnings, from any goroutine.
func Locate(name string, getenv func(string) string, notify func(string)) (Location, error) {
	switch scheme, rest, isURL := strings.Cut(name, "://"); {
	case strings.TrimSpace(name) == "":
		return nil, errors.New("the location is empty; use a directory or s3://BUCKET/PREFIX")
	case isURL && strings.EqualFold(scheme, "s3"):
		return newBucket(rest, getenv, notify)
	case isURL:
		return nil, fmt.Errorf("locations that begin with %.20s:// are not supported; use a directory or s3://BUCKET/PREFIX", scheme)
	// A slip of the finger must not put backups on the disk that they are meant to outlive.
	case strings.HasPrefix(strings.ToLower(name), "s3:"):
		return nil, errors.New("an S3 location is written s3://BUCKET/PREFIX")
	}
	return newDirectory(name)
}
