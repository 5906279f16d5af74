package wal

import (
	"fmt"
	"slices"
)

// scanFrames reads all segments. Damage is reported in the chain, not as an error: an error means that a file cannot be read
// or is of a newer version. It changes nothing.
func scanFrames(fs FS, dir string, badSide sideFile) (*segmentFiles, *chain, error) {
	files, err := listFiles(fs, dir)
	if err != nil {
		return nil, nil, fmt.Errorf("write-ahead log: cannot list its directory: %w", err)
	}
	open := func(path string) (File, error) { return fs.Open(path, false) }
	c, err := (&chain{dir: dir, badSide: badSide}).scanToDamage(files, open)
	if err != nil || c.damaged == nil {
		return files, c, err
	}
	// The newest segment with entries says how much is lost.
	for _, s := range slices.Backward(files.segs) {
		if s.seq < c.damaged.seq {
			break
		}
		if last := lastIndexIn(s, open); last >= c.damage.NextIndex {
			c.damage.LastIndex = last
			break
		}
	}
	return files, c, nil
}

// lastIndexIn returns the last entry that a segment shows to have been written. It is a lower bound, so
// what cannot be read is ignored.
func lastIndexIn(s *scanned, open openFunc) (last uint64) {
	f, err := open(s.path)
	if err != nil {
		return 0
	}
	defer func() { _ = f.Close() }()
	var probe chain
	s = &scanned{seq: s.seq, size: s.size}
	_ = probe.scan(s, f, true)
	if !probe.bounds.empty() {
		last = probe.bounds.last
	}
	if s.claim != nil {
		last = max(last, s.claim.last)
	}
	return last
}
