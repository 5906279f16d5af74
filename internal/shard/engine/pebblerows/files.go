package pebblerows

import (
	"errors"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// The rows are in two kinds of data files: tables, and blob files with the large values that tables refer to. Neither changes once it
// is written, and they share one sequence of numbers.
const (
	tableSuffix = ".sst"
	blobSuffix  = ".blob"
)

// IsDataFile reports whether a path names a table or a blob file.
func IsDataFile(name string) bool { return strings.HasSuffix(name, tableSuffix) || IsBlobFile(name) }

// IsBlobFile reports whether a path names a blob file.
func IsBlobFile(name string) bool { return strings.HasSuffix(name, blobSuffix) }

// FileNumber returns the number in the name of a file, and whether that is a data file.
func FileNumber(name string) (uint64, bool) {
	number, err := strconv.ParseUint(strings.TrimSuffix(name, path.Ext(name)), 10, 64)
	return number, err == nil && IsDataFile(name)
}

// DataBytes returns the size of the data files in use.
func DataBytes(m *pebble.Metrics) uint64 { return uint64(m.Total().TablesSize) + m.BlobFiles.LiveSize }

// dataFile describes a file in use.
type dataFile struct {
	name string
	size uint64
	// A table has the keys from first to last, and values of referred bytes in blob files, before compression.
	first, last []byte
	referred    uint64
}

// withFiles calls fn with the data files that a store uses, none of which is deleted meanwhile.
func withFiles(db *pebble.DB, fn func([]dataFile) error) error {
	// Pebble has no other way to list blob files. A version may be read only while something holds it, which an iterator does.
	for {
		version := db.DebugCurrentVersion()
		holder, err := db.NewIter(nil)
		if err != nil {
			return err
		}
		if version != db.DebugCurrentVersion() {
			if err := holder.Close(); err != nil {
				return err
			}
			continue
		}
		var files []dataFile
		for level := range version.Levels {
			for t := range version.Levels[level].All() {
				f := dataFile{name: t.TableBacking.DiskFileNum.String() + tableSuffix, size: t.Size, first: t.Smallest().UserKey, last: t.Largest().UserKey}
				for _, reference := range t.BlobReferences {
					f.referred += reference.ValueSize
				}
				files = append(files, f)
			}
		}
		for b := range version.BlobFiles.All() {
			files = append(files, dataFile{name: b.Physical.FileNum.String() + blobSuffix, size: b.Physical.Size})
		}
		return errors.Join(fn(files), holder.Close())
	}
}

// DataFiles returns the names of the data files that a store uses. Its directory may have others, which are obsolete or not complete.
func DataFiles(db *pebble.DB) (names []string, err error) {
	err = withFiles(db, func(files []dataFile) error {
		for _, f := range files {
			names = append(names, f.name)
		}
		return nil
	})
	slices.Sort(names)
	return slices.Compact(names), err
}

// VerifyFile verifies all checksums of the data file with this name, bypassing the block cache, and closes f. Unless pace is nil,
// it is called with the size of each block, and its error ends the work.
func VerifyFile(name string, f vfs.File, pace func(bytes int) error) error {
	if pace == nil {
		pace = func(int) error { return nil }
	}
	if IsBlobFile(name) {
		return verifyBlobFile(f, pace)
	}
	return verifyTable(f, pace)
}
