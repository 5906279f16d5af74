package pebblerows

import (
	"context"
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/blob"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/sstable/colblk"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// A blob file has blocks of values, an index block and a footer. Pebble exports no way to verify one, so these facts of
// blob.FileFormatV1 are repeated here.
const (
	// The footer begins with the checksum of its other bytes.
	footerBytes   = 38
	checksumBytes = 4
	// The second column of the index has the offset of each block of values, and then the end of the last.
	indexHeaderBytes = 4
	offsetsColumn    = 1
)

// verifyBlock takes a block with its trailer.
func verifyBlock(b []byte, offset int64) error {
	if len(b) < block.TrailerLen {
		return errors.New("a block is too short")
	}
	return block.ValidateChecksum(block.ChecksumTypeCRC32c, b, block.Handle{Offset: uint64(offset), Length: uint64(len(b) - block.TrailerLen)})
}

func verifyFooter(b []byte, offset int64) error {
	return verifyBlock(slices.Concat(b[checksumBytes:], b[:checksumBytes]), offset)
}

func verifyBlobFile(f vfs.File, pace func(bytes int) error) error {
	ctx := context.Background()
	readable, err := sstable.NewSimpleReadable(f)
	if err != nil {
		return errors.Join(err, f.Close())
	}
	r, err := blob.NewFileReader(ctx, readable, blob.FileReaderOptions{})
	if err != nil {
		return errors.Join(err, f.Close())
	}
	defer func() { _ = r.Close() }()
	// Bytes that are missing or too many in front of the footer would show only as a failed read.
	if h := r.IndexHandle(); int64(h.Offset+h.Length)+block.TrailerLen+footerBytes != readable.Size() {
		return errWrongSize
	}
	index, err := r.ReadIndexBlock(ctx, block.NoReadEnv, nil)
	if err != nil {
		return err
	}
	defer index.Release()
	var columns colblk.BlockDecoder
	columns.Init(index.BlockData(), indexHeaderBytes)
	offsets := colblk.DecodeColumn(&columns, offsetsColumn, columns.Rows()+1, colblk.DataTypeUint, colblk.DecodeUnsafeUints)
	var buf []byte
	for i := range columns.Rows() {
		at := int64(offsets.At(i))
		size := int(offsets.At(i+1) - offsets.At(i))
		buf = slices.Grow(buf[:0], size)[:size]
		if _, err := f.ReadAt(buf, at); err != nil {
			return err
		}
		if err := verifyBlock(buf, at); err != nil {
			return err
		}
		if err := pace(size); err != nil {
			return err
		}
	}
	return nil
}
