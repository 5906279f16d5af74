package wal

import (
	"errors"

	"github.com/hashicorp/raft"
)

// IsNewer reports whether err is about a file that a newer version of the program has written.
func IsNewer(err error) bool { return errors.Is(err, errNewVersion) }

// Inspect calls fn with the entries in dir after an index, up to any damage, and changes nothing. An entry that has a side
// file comes without its data. fn also sees entries that were deleted later; refused is its first error for one that
// the log still has. fs may be nil.
func Inspect(fs FS, dir string, after uint64, fn func(*raft.Log) error) (refused, err error) {
	if fs == nil {
		fs = OS
	}
	files, err := listFiles(fs, dir)
	if err != nil {
		return nil, err
	}
	var at uint64 // the entry that was refused
	c := &chain{dir: dir, visit: func(h *frameHeader, frame []byte, next bounds) {
		if !next.contains(at) {
			refused = nil
		}
		if h.kind != kindEntries {
			return
		}
		body := frame[frameHeaderSize:]
		for index := h.first; index < h.first+uint64(h.count); index++ {
			n, _ := entrySpan(body)
			if index > after && refused == nil {
				var l raft.Log
				readEntry(body, index, &l)
				if _, side := parseSide(index, l.Type, l.Data); side {
					l.Type, l.Data = raft.LogCommand, nil
				}
				at, refused = index, fn(&l)
			}
			body = body[n:]
		}
	}}
	_, err = c.scanToDamage(files, func(path string) (File, error) { return fs.Open(path, false) })
	return refused, err
}
