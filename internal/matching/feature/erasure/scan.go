package erasure

import (
	"cmp"
	"encoding/binary"
	"errors"
	"slices"

	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/search"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/fanout"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// fnScan reads a page of a partition. It takes a v1.ErasureScan, and returns a v1.ErasureScanPage.
const fnScan = "matching.erasure.scan"

// A page ends at the first of these limits.
const scanRows, scanBytes, scanCandidates = 2000, 4 << 20, 500

// A cursor is one of these, followed by a place in its rows. Tasks that end during a scan move to a later phase.
const (
	phaseUnkept = iota
	phaseKept
	phaseWindows
	phaseStopping
)

// RegisterFunctions adds the function that erasures need to a store's registry.
func RegisterFunctions(reg *storage.Registry) {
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
	// byNames says that the request has no conditions but IDs and a key.
	byNames bool
	clock   search.Clock
	// cancelling has the ended tasks whose children have yet to be cancelled. Only an erasure of the history needs it.
	cancelling map[uint64]bool

	page  v1.ErasureScanPage
	bytes int
	// candidate is the task that is being visited.
	candidate v1.ErasureScanPage_Candidate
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
	s.selects = s.selectsIn(id.Queue)
	s.byNames = req.GetFilter() == nil || proto.Equal(req.GetFilter(), &v1.TaskFilter{Key: req.GetFilter().GetKey()})
	s.filter = convert.FilterOf(req.GetFilter())
	s.filter.States = cmp.Or(s.filter.States, search.Present|search.Ended)
	s.filter.DeadLetters = true
	if req.GetHistoryOnly() {
		err = s.readCancelling(m)
	}
	if err := cmp.Or(err, s.run()); err != nil {
		return nil, err
	}
	return proto.Marshal(&s.page)
}

func (s *scan) selectsIn(queue string) bool {
	req := s.GetRequest()
	return req != nil && (len(req.GetQueues()) == 0 || slices.Contains(req.GetQueues(), queue))
}

// readCancelling reads only the first journal timers, because those that cancel children are due at once.
func (s *scan) readCancelling(m *rows.Meta) error {
	s.cancelling = map[uint64]bool{}
	left := scanRows
	return rows.Each(s.v, s.uid, &rows.JournalTimer{At: m.FirstJournalTimer}, &rows.JournalTimer{At: rows.Never}, func(t *rows.JournalTimer) bool {
		if t.Kind == rows.TimerCancel {
			s.cancelling[t.Seq] = true
			return true
		}
		left--
		return left > 0
	})
}

func (s *scan) full() bool { return s.bytes >= scanBytes || len(s.page.Candidates) >= scanCandidates }

// run reads from the cursor on, until a phase leaves a new one.
func (s *scan) run() (err error) {
	phases := []func(from []byte) error{phaseUnkept: s.readUnkept, phaseKept: s.readKept, phaseWindows: s.readWindows, phaseStopping: s.readStopping}
	cursor := rows.Reader{Rest: s.GetCursor()}
	phase := int(cursor.Byte())
	if s.GetRequest().GetHistoryOnly() {
		phase = phaseKept
		phases = phases[:phaseKept+1]
	}
	for from := cursor.Rest; phase < len(phases) && err == nil && s.page.Cursor == nil; from = nil {
		err = phases[phase](from)
		phase++
	}
	return err
}

func (s *scan) readUnkept(from []byte) error {
	ids, next, err := rows.UnkeptPage(s.v, s.uid, from, scanRows)
	for i := 0; i < len(ids) && err == nil; i++ {
		if s.full() {
			next = ids[i][:]
			break
		}
		var e *rows.Erasable
		e, err = rows.ErasableByID(s.v, s.uid, ids[i])
		err = cmp.Or(err, s.visit(e))
	}
	if next != nil {
		s.page.Cursor = append([]byte{phaseUnkept}, next...)
	}
	return err
}

func (s *scan) readKept(from []byte) error {
	cursor := rows.Reader{Rest: from}
	next, err := rows.EachKept(s.v, s.uid, cursor.U64(), scanRows, func(e *rows.Erasable) (bool, error) {
		if s.full() {
			return false, nil
		}
		return true, s.visit(e)
	})
	if next != 0 {
		s.page.Cursor = binary.BigEndian.AppendUint64([]byte{phaseKept}, next)
	}
	return err
}

func (s *scan) readWindows(from []byte) error {
	holders, next, err := rows.WindowHolders(s.v, s.uid, from, scanCandidates)
	if next != nil {
		s.page.Cursor = append([]byte{phaseWindows}, next...)
	}
	for i := 0; i < len(holders) && err == nil; i++ {
		err = s.visitNames(holders[i], v1.ErasureGapReason_ERASURE_GAP_REASON_NOT_KEPT)
	}
	return err
}

func (s *scan) readStopping([]byte) error {
	holders, err := rows.NamedStopping(s.v, s.uid)
	for i := 0; i < len(holders) && err == nil; i++ {
		err = s.visitNames(holders[i], v1.ErasureGapReason_ERASURE_GAP_REASON_STILL_RUNNING)
	}
	return err
}

// visit takes a task, which may be nil.
func (s *scan) visit(e *rows.Erasable) error {
	if e == nil || !e.HasContent() {
		return nil
	}
	s.page.Examined++
	s.bytes += e.Size
	matches, gap, err := s.judge(e)
	// Most tasks are none, and cost no allocation.
	c := &s.candidate
	*c = v1.ErasureScanPage_Candidate{Matches: matches, Gap: gap}
	if !s.GetRequest().GetHistoryOnly() {
		err = cmp.Or(err, s.link(c, e))
	}
	if c.Matches || c.Gap != 0 || len(c.Sources)+len(c.Parents)+len(c.SelectedChildren) > 0 || c.PossibleChildren > 0 {
		c.Id = e.ID[:]
		c.Seq = e.Seq
		s.page.Candidates = append(s.page.Candidates, proto.CloneOf(c))
	}
	return err
}

// visitNames takes a task whose names outlast it. unknown is the gap for one that has left nothing else for the filter to judge.
func (s *scan) visitNames(h rows.NameHolder, unknown v1.ErasureGapReason) error {
	erased, err := rows.IsErased(s.v, s.uid, uint64(s.GetStartedAt()), h.Seq)
	if erased || err != nil {
		return err
	}
	stays, err := rows.Stays(s.v, s.uid, h.ID, h.Seq)
	at := slices.IndexFunc(stays, func(e *rows.Erasable) bool { return e.Seq == h.Seq })
	if err != nil || (at >= 0 && stays[at].HasBody) {
		return err
	}
	e := &rows.Erasable{Found: rows.Found{Gone: true}}
	e.StoredTask = rows.StoredTask{Seq: h.Seq, ID: h.ID, AddedAt: h.AddedAt, Constraints: &rows.Constraints{Key: h.Name.Key}}
	if unknown == v1.ErasureGapReason_ERASURE_GAP_REASON_STILL_RUNNING {
		e.Ended = rows.EndingCancelled
	}
	c := &v1.ErasureScanPage_Candidate{Id: h.ID[:], Seq: h.Seq, OnlyNames: true}
	c.Matches, c.Gap, err = s.judge(e)
	switch {
	case at >= 0:
		c.Gap = 0 // An earlier phase has reported it.
	case c.Gap == v1.ErasureGapReason_ERASURE_GAP_REASON_NOT_KEPT:
		c.Gap = unknown
	}
	// Even one that does not match may be the child of an erased task.
	s.page.Candidates = append(s.page.Candidates, c)
	return err
}
