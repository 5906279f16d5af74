package backup

import (
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/record"
)

// Stages divides the records of a backup, in their order, between the two stages of a restore. The first has all that live work can
// depend on, which includes the IDs, outcomes, unique values and results of kept tasks. The second has their payloads.
type Stages struct {
	// Payloads counts the records that First has left to the second stage.
	Payloads int64

	partitions sharedRows
}

// First appends the next records to b, with placeholders for those of the second stage.
func (s *Stages) First(b, records []byte) ([]byte, error) {
	err := record.Each(records, func(r record.Record) error {
		if placeholder := s.placeholder(r); placeholder != nil {
			s.Payloads++
			r = r.WithRow(placeholder)
		}
		b = r.Append(b)
		return nil
	})
	return b, err
}

// Second appends those of the next records to b that First replaces.
func (s *Stages) Second(b, records []byte) ([]byte, error) {
	err := record.Each(records, func(r record.Record) error {
		if s.placeholder(r) != nil {
			b = r.Append(b)
		}
		return nil
	})
	return b, err
}

func (s *Stages) placeholder(r record.Record) []byte {
	if s.partitions.ofUser(r) || shard.Space(r.Space()) != rows.SpaceKeptBodies {
		return nil
	}
	_, _, body := r.Row()
	return rows.Placeholder(body)
}
