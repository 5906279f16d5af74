package wal

import "slices"

// scanChain reads all segments. Damage is reported in the chain, not as an error: an error means that a file cannot be read
// or is of a newer version. It changes nothing.
func scanChain(dir string, files *segmentFiles, open openFunc) (*chain, error) {
	c, err := scanToDamage(dir, files, open)
	if err != nil || c.damaged == nil {
		return c, err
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
	return c, nil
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
