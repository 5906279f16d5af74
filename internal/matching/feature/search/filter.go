package search

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	"github.com/switchyard-dev/switchyard/internal/diagnose/errorgroup"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Filter selects tasks. A task must meet all conditions that are set, so the zero value matches all that have not ended.
// TaskFilter in the API describes the conditions.
type Filter struct {
	States States // 0: Present
	Kinds  []string
	// Headers must all be there. An empty value stands for any.
	Headers      []rows.Header
	Key, FairKey string
	// The time of the add is in [AddedFrom, AddedBefore), in unix nanoseconds. 0 is no bound.
	AddedFrom, AddedBefore int64
	// The number of attempts is in [AttemptsFrom, AttemptsBelow). 0 is no bound.
	AttemptsFrom, AttemptsBelow int64
	// Error is a part of the last error. It must be in lower case.
	Error string
	// Payload is a part of the payload. It must be in lower case. An envelope is Unreadable.
	Payload string
	// Step is the name of one of rows.Found.Steps, or its beginning and a *.
	Step string
	// NoChildren leaves out the tasks that have a caller.
	NoChildren bool
	// Verbatim compares Error and Payload only with the stored bytes: without the error's type, and without decoding JSON.
	Verbatim bool
	// ErrorGroup is the ID of the group or the broad group of the last error.
	ErrorGroup string
	// Workers and SilentFor select leased tasks: by their workers, and by the nanoseconds since their last extension.
	Workers   []string
	SilentFor int64
	// Silent selects the leased tasks in SilentLeases, which has sequence numbers in ascending order. Only the owner of
	// a partition knows them.
	Silent       bool
	SilentLeases []uint64
	// BeforeSeq leaves out tasks from this sequence number on, that is, those added after a search began. 0 is no bound.
	BeforeSeq uint64
	// DeadLetters is not a condition. It says that the partition may have dead letters, whose errors are in their headers.
	// One that waits and has not failed here matches the state Dead as well as its own.
	DeadLetters bool
}

func (f *Filter) states() States {
	if f.NeedsLease() {
		return cmp.Or(f.States, Present) & (1 << Leased)
	}
	return cmp.Or(f.States, Present)
}

// NeedsLease reports whether the filter has a condition that only a lease can meet.
func (f *Filter) NeedsLease() bool { return len(f.Workers) > 0 || f.SilentFor > 0 || f.Silent }

func (f *Filter) needsError() bool { return f.Error != "" || f.ErrorGroup != "" }

// lettersAsDead reports whether waiting tasks can match because they have died elsewhere.
func (f *Filter) lettersAsDead() bool { return f.DeadLetters && f.states().Has(Dead) }

// needsPast reports whether only a task that has had an attempt or an error in this queue can match.
func (f *Filter) needsPast() bool { return f.AttemptsFrom > 0 || f.needsError() && !f.DeadLetters }

// NeedsTask reports whether the filter asks for something that is forgotten when a task ends, unless it is kept.
func (f *Filter) NeedsTask() bool {
	return f.needsPast() || f.needsError() || f.AttemptsBelow > 0 || len(f.Kinds)+len(f.Headers) > 0 || f.Key != "" || f.FairKey != "" || f.Payload != "" || f.Step != "" ||
		f.NoChildren
}

// sources returns where matches can be, which lets a search for failing tasks ignore a backlog of millions.
func (f *Filter) sources() rows.Sources {
	s := f.states()
	if f.lettersAsDead() {
		s |= 1<<Ready | 1<<Held
	}
	return rows.Sources{
		Fresh:     s.Has(Ready) && !f.needsPast() && f.Step == "",
		Scheduled: s.Has(Ready) || s.Has(Delayed) || s.Has(Retrying),
		Leased:    s.Has(Leased),
		Dead:      s.Has(Dead),
		Held:      s.Has(Held),
		Ended:     s&Ended != 0 && !f.NeedsTask(),
		Kept:      s.Has(Completed) && !f.needsError() && f.Step == "",
	}
}

// match judges a task. Unless it is a Miss, its state and its head have been read. It reads as few rows as it can.
func (f *Filter) match(e *rows.Entry, c Clock) (Verdict, error) {
	verdict, err := f.matchTask(e, c)
	if verdict == Miss || err != nil || f.Step == "" {
		return verdict, err
	}
	err = e.ReadSteps()
	prefix, open := strings.CutSuffix(f.Step, "*")
	atStep := slices.ContainsFunc(e.Steps, func(name string) bool { return name == f.Step || (open && strings.HasPrefix(name, prefix)) })
	return min(verdict, verdictOf(atStep)), err
}

func (f *Filter) matchTask(e *rows.Entry, c Clock) (Verdict, error) {
	if f.BeforeSeq != 0 && e.Seq >= f.BeforeSeq {
		return Miss, nil
	}
	if e.Kept.Whole() && f.matchAdded(e.AddedAt) {
		if ok, err := f.matchState(e, c); !ok {
			return Miss, err
		}
		return f.matchHead(e, c)
	}
	if e.Gone {
		return verdictOf(f.states().Has(StateOf(&e.Found, c)) && f.matchAdded(e.AddedAt) && !f.NeedsTask()), nil
	}
	// The state of a leased, held or dead task comes with the walk, and so does the body of a fresh one. Of a scheduled
	// task, only the time does, but that tells whether it is due and whether a worker has had it.
	stateFirst := e.State != rows.StoredFresh
	if e.State == rows.StoredScheduled {
		state := StateOf(&e.Found, c) // Retrying looks like Delayed until the attempts are read.
		if !f.states().Has(state) && !f.lettersAsDead() && !(state == Delayed && e.Started() && f.states().Has(Retrying)) {
			return Miss, nil
		}
		// No worker has had a task that waits on the wall clock, so millions of delayed tasks cost no lookups.
		if stateFirst = e.Started(); !stateFirst && f.needsPast() {
			return Miss, nil
		}
	}
	if stateFirst {
		if ok, err := f.matchState(e, c); !ok {
			return Miss, err
		}
	}
	verdict, err := f.matchHead(e, c)
	if verdict == Miss || err != nil || stateFirst {
		return verdict, err
	}
	ok, err := f.matchState(e, c)
	return min(verdict, verdictOf(ok)), err
}

func (f *Filter) matchAdded(at int64) bool {
	return (f.AddedFrom == 0 || at >= f.AddedFrom) && (f.AddedBefore == 0 || at < f.AddedBefore)
}

func (f *Filter) matchState(e *rows.Entry, c Clock) (bool, error) {
	if ok, err := e.ReadState(); !ok || err != nil {
		return false, err
	}
	attempts := int64(e.Attempt)
	text, failed := e.LastError, e.Failed()
	inState := f.states().Has(StateOf(&e.Found, c))
	asDead := !inState && f.lettersAsDead() && !failed && e.State != rows.StoredLeased
	if !inState && !asDead || attempts < f.AttemptsFrom || f.AttemptsBelow != 0 && attempts >= f.AttemptsBelow {
		return false, nil
	}
	if len(f.Workers) > 0 && !slices.Contains(f.Workers, e.Identity) || f.SilentFor > 0 && c.Now-c.Drift-e.RenewedAt < f.SilentFor {
		return false, nil
	}
	if _, silent := slices.BinarySearch(f.SilentLeases, e.Seq); f.Silent && !silent {
		return false, nil
	}
	if failed && (f.ErrorGroup != "" || !f.Verbatim && !f.inError(text)) {
		if err := e.ReadErrorType(); err != nil {
			return false, err
		}
	}
	if asDead || !failed && f.DeadLetters && f.needsError() {
		if err := e.ReadHead(); err != nil {
			return false, err
		}
		if death, ok := e.Head.Letter(); ok {
			text, failed, e.ErrorType = death.Error, true, death.ErrorType
		} else if asDead {
			return false, nil
		}
	}
	return (f.inError(text) || !f.Verbatim && f.inError(errorgroup.Typed(e.ErrorType, text))) &&
		(f.ErrorGroup == "" || failed && errorgroup.ParseTyped(e.ErrorType, text).In(f.ErrorGroup)), nil
}

func (f *Filter) inError(text string) bool {
	return f.Error == "" || strings.Contains(strings.ToLower(text), f.Error)
}

func (f *Filter) matchHead(e *rows.Entry, c Clock) (Verdict, error) {
	if err := e.ReadHead(); err != nil {
		return Miss, err
	}
	h := &e.Head
	// A partition that is not loaded still has the rows of tasks whose time to live is over. They will never run.
	if h.ExpiresAt != 0 && h.ExpiresAt <= c.Now && !e.Started() && !e.Gone {
		return Miss, nil
	}
	for _, want := range f.Headers {
		if value, ok := h.Header(want.Key); !ok || want.Value != "" && want.Value != string(value) {
			return Miss, nil
		}
	}
	ok := f.matchAdded(e.AddedAt) &&
		(!f.NoChildren || !e.IsChild()) &&
		(f.Key == "" || f.Key == string(h.Key)) &&
		(f.FairKey == "" || f.FairKey == string(h.FairKey)) &&
		(len(f.Kinds) == 0 || slices.ContainsFunc(f.Kinds, func(kind string) bool { return kind == string(h.Kind) }))
	if !ok || f.Payload == "" {
		return verdictOf(ok), nil
	}
	return judgePayload(e, f.inPayload)
}

func (f *Filter) inPayload(payload []byte) bool {
	has := func(text []byte) bool { return bytes.Contains(bytes.ToLower(text), []byte(f.Payload)) }
	return has(payload) || (!f.Verbatim && has(unescaped(payload)))
}

// unescaped returns JSON with the escapes in its strings decoded, or nil if the payload is not JSON or has none.
func unescaped(payload []byte) (plain []byte) {
	if bytes.IndexByte(payload, '\\') < 0 || !json.Valid(payload) {
		return nil
	}
	for {
		from := bytes.IndexByte(payload, '"')
		if from < 0 {
			return append(plain, payload...)
		}
		to := from + 1
		for ; payload[to] != '"'; to++ {
			if payload[to] == '\\' {
				to++
			}
		}
		var text string
		_ = json.Unmarshal(payload[from:to+1], &text) // It is valid.
		plain = append(append(append(plain, payload[:from+1]...), text...), '"')
		payload = payload[to+1:]
	}
}
