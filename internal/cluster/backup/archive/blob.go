package archive

import (
	"context"
	"errors"
	"io/fs"
	"regexp"
	"sync"
	"syscall"

	"github.com/klauspost/compress/zstd"

	"github.com/switchyard-dev/switchyard/internal/shard/record"
)

// maxBlob is the size of the largest blob: a full part, and then the largest row.
const maxBlob = 2*partBytes + 2*record.MaxSize

// Blob refers to some bytes.
type Blob struct {
	Name string `json:"name"`
	// Size is that of the content, and Stored that of the file when it was written.
	Size   int64 `json:"size"`
	Stored int64 `json:"stored"`
}

var blobName = regexp.MustCompile(`^[0-9a-f]{64}$`)

func (b Blob) valid() bool { return blobName.MatchString(b.Name) && b.Size >= 0 && b.Size <= maxBlob }

func (b Blob) path(key *Key) string {
	return dataDir + "/" + key.ID() + "/" + b.Name[:2] + "/" + b.Name
}

// Both are made for one goroutine at a time, which keeps them small. Their options cannot fail.
var (
	compressor = sync.OnceValue(func() *zstd.Encoder {
		e, _ := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithEncoderCRC(false), zstd.WithWindowSize(1<<20))
		return e
	})
	decompressor = sync.OnceValue(func() *zstd.Decoder {
		d, _ := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecodeAllCapLimit(true))
		return d
	})
)

// pack returns the file of some bytes.
func pack(key *Key, data []byte) (Blob, []byte) {
	file := key.seal(compressor().EncodeAll(data, nil))
	return Blob{Name: key.sum(data), Size: int64(len(data)), Stored: int64(len(file))}, file
}

// load returns the content of a blob, after checking it.
func (a *Archive) load(ctx context.Context, key *Key, b Blob) ([]byte, error) {
	if !b.valid() {
		return nil, errorOf(ErrDamaged, "it refers to a file in an invalid way")
	}
	// Another version may have stored the same content again, in a file of another size.
	file, err := a.Location.Get(ctx, b.path(key), b.Size+b.Size/8+1024)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errorOf(ErrDamaged, "%s is missing", b.path(key))
	} else if errors.Is(err, syscall.EIO) { // a bad sector
		return nil, errorOf(ErrDamaged, "%v", err)
	} else if err != nil {
		return nil, err
	}
	data, err := key.open(file)
	if err == nil {
		data, err = decompressor().DecodeAll(data, make([]byte, 0, b.Size))
	}
	if err != nil || key.sum(data) != b.Name {
		return nil, errorOf(ErrDamaged, "%s does not match its checksum", b.path(key))
	}
	return data, nil
}
