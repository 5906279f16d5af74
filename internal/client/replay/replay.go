package replay

import (
	"iter"
	"maps"
	"slices"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/attempt"
)

// Journal is not safe for concurrent use.
type Journal struct {
	epoch    int32
	entries  map[string]*v1.Step
	children map[string][]*v1.Step

	// All outcomes up to known are at hand. The server has told of those up to highest, and early has the ones beyond a gap.
	known, highest int32
	early          map[int32]*v1.Step
	// queue has the outcomes that the handler has yet to get, and queued their names.
	queue  []*v1.Step
	queued map[string]bool
}

// New takes all pages of a journal, with the order of the first.
func New(stored *v1.Journal) *Journal {
	j := &Journal{
		epoch: stored.GetEpoch(), entries: map[string]*v1.Step{}, children: map[string][]*v1.Step{},
		early: map[int32]*v1.Step{}, queued: map[string]bool{},
	}
	for _, s := range stored.GetSteps() {
		switch {
		case s.GetType() == v1.StepType_STEP_TYPE_CHILD:
		case s.GetOrder() > stored.GetOrder(): // It has ended between two pages.
			j.entries[s.GetName()] = &v1.Step{Name: s.GetName(), Type: s.GetType(), Epoch: s.GetEpoch(), FormerName: s.FormerName, State: v1.StepState_STEP_STATE_WAITING}
			j.highest = max(j.highest, s.GetOrder())
		default:
			j.entries[s.GetName()] = s
		}
	}
	j.Read(stored)
	return j
}

// Entry returns what is known of a step, or nil.
func (j *Journal) Entry(name string) *v1.Step { return j.entries[name] }

// Children returns the entries of a gather's children.
func (j *Journal) Children(name string) []*v1.Step { return j.children[name] }

// size returns the number of entries that are known.
func (j *Journal) size() int {
	n := len(j.entries)
	for _, children := range j.children {
		n += len(children)
	}
	return n
}

// Entries returns all that is known of the steps, in no order.
func (j *Journal) Entries() iter.Seq[*v1.Step] { return maps.Values(j.entries) }

// Epoch returns the epoch that a step has, or will get.
func (j *Journal) Epoch(name string) int32 {
	if s := j.entries[name]; s != nil {
		return s.GetEpoch()
	}
	return j.epoch
}

// Known returns the order up to which all outcomes are at hand.
func (j *Journal) Known() int32 { return j.known }

// Behind reports whether the server has an outcome that is not at hand.
func (j *Journal) Behind() bool { return j.known < j.highest }

// Read takes all pages of the steps that have ended after Known, or after an earlier order.
func (j *Journal) Read(ended *v1.Journal) {
	children := map[string][]*v1.Step{}
	for _, s := range ended.GetSteps() {
		if s.GetType() == v1.StepType_STEP_TYPE_CHILD {
			children[s.GetName()] = append(children[s.GetName()], s)
		} else if s.GetOrder() > j.known && s.GetOrder() <= ended.GetOrder() {
			j.early[s.GetOrder()] = s
		}
	}
	maps.Copy(j.children, children)
	for _, order := range slices.Sorted(maps.Keys(j.early)) {
		if order <= ended.GetOrder() {
			j.enqueue(order)
		}
	}
	j.known = max(j.known, ended.GetOrder())
	j.Answer(nil, ended.GetOrder())
}

// Answer takes the answer to a record. s may be nil.
func (j *Journal) Answer(s *v1.Step, highest int32) {
	j.highest = max(j.highest, highest)
	switch {
	case s.GetOrder() > j.known:
		j.early[s.GetOrder()] = s
	case s.GetOrder() == 0 && attempt.Finished(s):
		j.entries[s.GetName()] = s
	}
	for j.early[j.known+1] != nil {
		j.enqueue(j.known + 1)
	}
}

func (j *Journal) enqueue(order int32) {
	s := j.early[order]
	delete(j.early, order)
	j.known = order
	j.entries[s.GetName()] = s
	if IsMarker(s) {
		return
	}
	j.queue = append(j.queue, s)
	j.queued[s.GetName()] = true
}

// Queued reports whether the outcome of a step waits for its turn. One that has no order, or was skipped, does not.
func (j *Journal) Queued(name string) bool { return j.queued[name] }

// Next returns the outcome whose turn it is, or nil.
func (j *Journal) Next() *v1.Step {
	if len(j.queue) == 0 {
		return nil
	}
	return j.queue[0]
}

// Pop ends that turn.
func (j *Journal) Pop() {
	delete(j.queued, j.queue[0].GetName())
	j.queue = j.queue[1:]
}
