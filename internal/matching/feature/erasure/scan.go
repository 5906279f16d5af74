package erasure

import (
	"cmp"
	"encoding/binary"
	"errors"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/search"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/fanout"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/erasurerow"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// fnScan reads a page of a partition. It takes a v1.ErasureScan, and returns a v1.ErasureScanPage.
const fnScan = "matching.erasure.scan"

// A page ends at the first of these limits.
const scanRows, scanBytes, scanCandidates = 2000, 4 << 20, 500

// A cursor is one of these, followed by an id or by a sequence number. Tasks that end during a scan move to the later phase.
const (
	phaseUnkept = iota
	phaseKept
)

// RegisterFunctions adds the functions that erasures need to a store's registry.
func RegisterFunctions(reg *storage.Registry) {
	erasurerow.RegisterFunctions(reg)
	reg.RegisterRead(fnScan, scanPartition)
}

type scan struct {
	*v1.ErasureScan
	v      rows.View
	uid    uint64
	filter search.Filter
	ids    map[routing.TaskID]bool
	// selects is false in a queue that is read only for the relatives of tasks.
	selects bool
	clock   search.Clock

	page        v1.ErasureScanPage
	rows, bytes int
}

func scanPartition(v *storage.View, args []byte) ([]byte, error) {
	s := &scan{ErasureScan: &v1.ErasureScan{}, v: v, ids: map[routing.TaskID]bool{}}
	if err := proto.Unmarshal(args, s.ErasureScan); err != nil {
		return nil, err
	}
	req := s.GetRequest()
	// Ignoring a condition would erase too many tasks.
	if len(req.ProtoReflect().GetUnknown())+len(req.GetFilter().ProtoReflect().GetUnknown()) > 0 {
		return nil, errors.New("this member does not understand the filter; check that all nodes have the same version")
	}
	id, ok := routing.ParseKey(s.GetPartition())
	if !ok {
		return nil, rows.Corrupt("partition of an erasure")
	}
	m, err := views.Meta(v, id)
	if err != nil || m == nil {
		return nil, err
	}
	if s.clock, err = fanout.ClockOf(v, m, s.GetNow()); err != nil {
		return nil, err
	}
	for _, text := range req.GetIds() {
		named, err := apierr.ParseUUID(text)
		if err != nil {
			return nil, err
		}
		s.ids[named] = true
	}
	s.uid = m.UID
	s.selects = len(req.GetQueues()) == 0 || slices.Contains(req.GetQueues(), id.Queue)
	s.filter = convert.FilterOf(req.GetFilter())
	s.filter.States = cmp.Or(s.filter.States, search.Present|search.Ended)
	s.filter.DeadLetters = true
	if err := s.run(); err != nil {
		return nil, err
	}
	return proto.Marshal(&s.page)
}

func (s *scan) full() bool {
	s.rows++
	return s.rows > scanRows || s.bytes >= scanBytes || len(s.page.Candidates) >= scanCandidates
}

func (s *scan) run() error {
	cursor := rows.Reader{Rest: s.GetCursor()}
	var from uint64
	if cursor.Byte() == phaseKept {
		from = cursor.U64()
	} else {
		err := rows.EachUnkept(s.v, s.uid, cursor.Rest, func(id routing.TaskID, e *rows.Erasable) (bool, error) {
			if s.full() {
				s.page.Cursor = append([]byte{phaseUnkept}, id[:]...)
				return false, nil
			}
			return true, s.visit(e)
		})
		if err != nil || s.page.Cursor != nil {
			return err
		}
	}
	return rows.EachKept(s.v, s.uid, from, func(e *rows.Erasable) (bool, error) {
		if s.full() {
			s.page.Cursor = binary.BigEndian.AppendUint64([]byte{phaseKept}, e.Seq)
			return false, nil
		}
		return true, s.visit(e)
	})
}

// visit takes a task, which may be nil.
func (s *scan) visit(e *rows.Erasable) error {
	if e == nil || !e.HasContent() {
		return nil
	}
	s.page.Examined++
	s.bytes += e.Size
	c := &v1.ErasureScanPage_Candidate{Id: e.ID[:], Seq: e.Seq, Sources: sourcesOf(e)}
	var err error
	if s.selects && (len(s.ids) == 0 || s.ids[e.ID]) {
		c.Matches, c.Gap, err = s.judge(e)
	}
	if c.Matches || c.Gap != 0 || len(c.Sources) > 0 {
		s.page.Candidates = append(s.page.Candidates, c)
	}
	return err
}

func (s *scan) judge(e *rows.Erasable) (matches bool, gap v1.ErasureGapReason, err error) {
	f := e.Found
	if err := s.complete(&f); err != nil {
		return false, 0, err
	}
	f.Body.ExpiresAt = 0 // A task that can no longer run still has its content.
	filter := s.filter
	switch {
	case e.Gone && e.HasBody && !e.Kept.Whole():
		f.Kept = &rows.Kept{BodySize: int64(e.Size)} // Its failure handler is still to be added.
	case !e.HasBody && filter.NeedsTask():
		filter = search.Filter{States: filter.States, AddedFrom: filter.AddedFrom, AddedBefore: filter.AddedBefore}
		gap = v1.ErasureGapReason_ERASURE_GAP_REASON_NOT_KEPT
	}
	verdict, err := filter.Judge(&f, s.clock)
	switch {
	case err != nil || verdict == search.Miss:
		return false, 0, err
	case verdict == search.Unreadable:
		gap = v1.ErasureGapReason_ERASURE_GAP_REASON_UNREADABLE
	case gap == 0 && e.AddedAt > s.GetStartedAt() && !(s.GetArrivals() && isCopy(e)):
		gap = v1.ErasureGapReason_ERASURE_GAP_REASON_ADDED_LATER
	}
	return gap == 0, gap, nil
}

// complete reads what only some filters ask for.
func (s *scan) complete(f *rows.Found) (err error) {
	if s.filter.Error != "" || s.filter.ErrorGroup != "" {
		if f.Gone {
			err = f.ReadKeptError(s.v, s.uid)
		} else {
			err = f.ReadErrorType(s.v, s.uid)
		}
	}
	if err == nil && s.filter.Step != "" {
		err = f.ReadSteps(s.v, s.uid, api.MaxJournalEntries)
	}
	return err
}
