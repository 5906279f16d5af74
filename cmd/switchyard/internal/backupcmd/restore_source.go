package backupcmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/internal/cluster/backup"
	"github.com/switchyard-dev/switchyard/internal/cluster/backup/archive"
	row "github.com/switchyard-dev/switchyard/internal/shard/record"
)

// source reads the rows that a restore gets.
type source struct {
	*place
	ar    *archive.Archive
	m     *archive.Manifest
	limit backup.Throttle
	// salvage is nil unless damage is to be skipped, and loss unless verify has found some.
	salvage *backup.Salvage
	loss    *backup.Loss
	gaps    []archive.Gap
	// census is set by verify.
	census *backup.Census
	// first is filled by verify, unless it is nil.
	first *firstStage
	// named says that the user has chosen the backup.
	named bool
}

// verify reads the whole backup, and reports whether its rows fit any bucket_count.
func (s *source) verify(ctx context.Context) (movable bool, err error) {
	defer s.showProgress("verifying "+s.m.ID, s.ar, s.m.Bytes)()
	movable = true
	s.census = backup.NewCensus()
	look := func(records []byte) error {
		if err := s.census.Add(records); err != nil {
			return err
		}
		if s.first != nil {
			if err := s.first.add(records); err != nil {
				return err
			}
		}
		return row.Each(records, func(r row.Record) error {
			movable = movable && backup.Movable(r, s.m.BucketCount)
			if s.salvage != nil {
				s.salvage.Add(r)
			}
			return nil
		})
	}
	if s.salvage == nil {
		err = s.ar.Read(ctx, s.m, look)
		return movable, err
	}
	err = s.ar.Salvage(ctx, s.m, look, func(g archive.Gap) {
		s.ar.Notify(fmt.Sprintf("skipping: %v", g.Err))
		s.salvage.Gap(g.From, g.To)
		s.gaps = append(s.gaps, g)
	})
	if err == nil && s.gaps != nil {
		s.loss, err = s.salvage.Plan(&v1.BackupCounts{Tasks: s.m.Tasks, Queues: s.m.Queues, ApiKeys: s.m.APIKeys}, time.Now())
	}
	return movable, err
}

// read calls fn with the records. For a salvage, verify must have come first.
func (s *source) read(ctx context.Context, verb string, fn func(records []byte) error) error {
	defer s.showProgress(verb+" "+s.m.ID, s.ar, s.m.Bytes)()
	if s.loss == nil {
		return s.ar.Read(ctx, s.m, fn)
	}
	var gaps []archive.Gap
	err := s.ar.Salvage(ctx, s.m, func(records []byte) error {
		mended, err := s.salvage.Mend(records)
		if err != nil {
			return err
		}
		return fn(mended)
	}, func(g archive.Gap) { gaps = append(gaps, g) })
	if err != nil {
		return err
	}
	// The plan covers only the damage that verify has found.
	if !slices.EqualFunc(gaps, s.gaps, func(a, b archive.Gap) bool { return bytes.Equal(a.From, b.From) && bytes.Equal(a.To, b.To) }) {
		return cli.Exitf(cli.ExitRefused, "the damage to backup %s has changed while it was read", s.m.ID)
	}
	return fn(s.salvage.Rest())
}

// sequenceFloor covers all backups in the location, since any of them may have been restored before this one.
func (s *source) sequenceFloor(ctx context.Context) (floor uint64) {
	all, err := s.ar.List(ctx)
	if err != nil {
		s.ar.Notify(fmt.Sprintf("warning: sequence numbers may go back if a later backup was restored before, because the backups cannot be listed: %v", err))
	}
	for _, e := range all {
		if m := e.Manifest; m != nil && m.SequenceCeiling <= backup.MaxSequenceFloor {
			floor = max(floor, m.SequenceCeiling)
		}
	}
	return floor
}

// unchanged completes an error from before the first write.
func (s *source) unchanged(err error) error {
	if errors.Is(err, archive.ErrDamaged) && s.salvage == nil {
		return fmt.Errorf("%w; nothing was changed; choose another backup, or restore the rest of this one with --salvage", err)
	}
	return fmt.Errorf("%w; nothing was changed", err)
}

// lossText names what a damaged backup lacks.
func lossText(l *backup.Loss) string {
	lines := []string{fmt.Sprintf("The backup is damaged: %s lost.", text.Counted(int(l.Tasks), "task is", "tasks are"))}
	for _, q := range l.Queues {
		lines = append(lines, "  "+queueLossText(q))
	}
	if l.UnknownQueues > 0 {
		lines = append(lines, fmt.Sprintf("  %s of which not even the name is left", text.Plural(l.UnknownQueues, "queue")))
	}
	if l.APIKeys > 0 {
		lines = append(lines, "  "+text.Plural(l.APIKeys, "API key"))
	}
	buckets := cli.Map(l.Buckets, func(b [2]uint32) string { return cli.RangeText(b[0], b[1]) })
	return strings.Join(append(lines, "  any results, quotas and data of your own in the lost parts of buckets "+strings.Join(buckets, ", "),
		"Tasks whose state is lost are dead. Tasks that wait for a lost one die or stay held."), "\n")
}

func queueLossText(q *backup.QueueLoss) string {
	line := fmt.Sprintf("queue %q in namespace %q: %s salvaged, ", q.Queue, q.Namespace, text.Plural(q.Salvaged, "task"))
	switch q.Tasks {
	case q.AtMost:
		line += text.Count(q.Tasks) + " lost"
	case 0:
		line += fmt.Sprintf("an unknown number lost (up to %s)", text.Count(q.AtMost))
	default:
		line += fmt.Sprintf("between %s and %s lost", text.Count(q.Tasks), text.Count(q.AtMost))
	}
	if q.Schedules {
		line += "; check its schedules"
	}
	if q.Settings {
		line += "; its settings are lost, so set them again before it runs"
	}
	return line
}
