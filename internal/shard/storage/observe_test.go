package storage

import (
	"testing"
	"time"
)

func TestHistory_staysShortAndAccurate(t *testing.T) {
	var h history
	const last = 4 * 3600
	for i := range int64(last + 1) {
		h.add(uint64(i), time.Unix(0, i*int64(markEvery)))
	}
	if len(h.marks) > maxMarks {
		t.Errorf("%d marks", len(h.marks))
	}
	for i, m := range h.marks[1:] {
		if before := h.marks[i].applied; m.applied-before > max(1, (last-before)/5) {
			t.Errorf("nothing is known from %d to %d", before, m.applied)
		}
	}
}
