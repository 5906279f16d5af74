package rows

import (
	"bytes"
	"encoding/binary"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// The space journals. All of it needs feature.Steps, and package journal has its rules.
//
//	uid 0 seq 0              Journal: the counts of a task's entries and log
//	uid 0 seq 1 signal name  StepName: the number of an entry
//	uid 0 seq 2 number       Step: a step, a signal, a message or a gathered child
//	uid 0 seq 3 line         LogChunk: lines of the log, under the number of the last one
//	uid 0 seq 4 hash         SentMessage
//	uid 0 seq 5 slot         SentSlot
//	uid 0 seq 6              RewindTo
//	uid 0 seq 7 name 0 entry StreamChunk: entries of a stream, under the number of the last one
//	uid 0 seq 8 name 0 step  StreamWriter
//	uid 1 time seq kind      JournalTimer
//	uid 2 seq                Gathered: a task here for which a caller waits
const (
	journalTasks = iota
	journalTimers
	journalGathered
)

const (
	partHead = iota
	partNames
	partSteps
	partLog
	partSent
	partSentSlots
	partRewind
	partStreamChunks
	partStreamWriters
)

const (
	// FlagSteps marks a task with entries in its journal, and FlagLogged one with a log or a stream.
	FlagSteps TaskFlags = 1 << (10 + iota)
	FlagLogged
	// FlagGathered marks a child that reports to its caller.
	FlagGathered
)

func journalKey(uid, seq uint64, part byte) []byte {
	key := append(binary.BigEndian.AppendUint64(make([]byte, 0, 48), uid), journalTasks)
	return append(binary.BigEndian.AppendUint64(key, seq), part)
}

// Journal is the head of a task's rows in this space.
type Journal struct {
	Seq uint64
	// Last is the highest number that an entry has had. Numbers are not used again.
	Last           uint64
	Entries, Bytes int64
	Epoch          int32
	// Waiting is the number of the open wait with the first deadline.
	Waiting uint64
	// Advances counts the steps that have succeeded, begun to wait or followed a failure, and Failed says that one has failed for good since.
	Advances int64
	Failed   bool
	// No chunk of the log is below LogFrom. LogBatch is the ID of the last batch.
	LogFrom, LogLines, LogBytes int64
	LogBatch                    string
	Extensions                  Extensions
}

func (j *Journal) Fields() []any {
	return []any{&j.Seq, &j.Last, &j.Entries, &j.Bytes, &j.Epoch, &j.Waiting, &j.Advances, &j.Failed, &j.LogFrom, &j.LogLines, &j.LogBytes,
		&j.LogBatch, &j.Extensions}
}

func (j *Journal) Key(uid uint64) (keyspace.Space, []byte) {
	return SpaceJournals, journalKey(uid, j.Seq, partHead)
}

// Size is the task's part of Meta.Bytes.
func (j *Journal) Size() int64 { return j.Bytes + j.LogBytes + j.streamBytes() }

// StepType is what an entry records. The numbers are on disk, and match v1.StepType.
type StepType uint8

// The types of entries.
const (
	StepRun StepType = iota + 1
	StepSleep
	StepReceive
	StepGather
	StepAdd
	StepChild
	StepSignal
	StepNextMessage
	StepMessage
	_ // A continuation leaves no entry.
	StepFinish
)

// Sent reports whether the entry is a signal or a message.
func (t StepType) Sent() bool { return t == StepSignal || t == StepMessage }

// Called reports whether the entry stands for a call of the handler.
func (t StepType) Called() bool { return t != StepChild && !t.Sent() }

// Indexed reports whether the entry has a StepName.
func (t StepType) Indexed() bool { return t != StepChild && t != StepMessage }

// StepState says how far an entry has come. The numbers are on disk, and match v1.StepState.
type StepState uint8

// The states of entries.
const (
	StepCompleted StepState = iota + 1
	StepFailed
	StepRetrying
	StepWaiting
	StepAbandoned
)

// Step is an entry of a journal.
type Step struct {
	Seq, Number uint64
	Name        string
	Type        StepType
	State       StepState
	Epoch       int32
	// StartedAt and ChangedAt are in unix nanoseconds. Deadline is on the partition's clock.
	StartedAt, ChangedAt, Deadline int64
	// Attempts counts the leases that have reported the step, of which the last had Nonce.
	Attempts        int32
	Nonce           uint64
	Worker, Version string
	// Advances is that of the Journal when the step failed.
	Advances int64
	Value    PackedValue
	Error    ErrorParts
	// Signals has the names that a receive waits for, one in each line, and Signal the one that has arrived.
	Signals, Signal string
	// The children of a gather have the numbers that follow its own.
	Children, Ended, Failed int32
	IgnoreFailures          bool
	// Gather is the number of a child's gather, and Dead says that the child can be redriven.
	Gather uint64
	Dead   bool
	// Task is set for a child, an add, and a gather that has failed because of a child.
	Task       StepTask
	Extensions Extensions
}

func (s *Step) Fields() []any {
	return []any{&s.Seq, &s.Number, &s.Name, (*uint8)(&s.Type), (*uint8)(&s.State), &s.Epoch, &s.StartedAt, &s.ChangedAt, &s.Deadline,
		&s.Attempts, &s.Nonce, &s.Worker, &s.Version, &s.Advances, (*string)(&s.Value), (*errorRecord)(&s.Error), &s.Signals, &s.Signal,
		&s.Children, &s.Ended, &s.Failed, &s.IgnoreFailures, &s.Gather, &s.Dead, &s.Task.ID, &s.Task.Queue, &s.Task.Key, &s.Task.Kind, &s.Extensions}
}

func (s *Step) Key(uid uint64) (keyspace.Space, []byte) {
	return SpaceJournals, binary.BigEndian.AppendUint64(journalKey(uid, s.Seq, partSteps), s.Number)
}

// Size is what the entry counts towards limits. It is part of the format, since the Journal has the sum.
func (s *Step) Size() int64 {
	const fixed = 128
	e := &s.Error
	t := &s.Task
	return int64(fixed + 2*len(s.Name) + len(s.Value) + len(s.Signals) + len(e.Type) + len(e.Message) + len(e.Stack) + len(e.Details) +
		len(t.Queue) + len(t.Key) + len(t.Kind))
}

// Index returns the row by which the entry is found, if its type is Indexed.
func (s *Step) Index() *StepName {
	return &StepName{Seq: s.Seq, Signal: s.Type == StepSignal, Name: s.Name, Number: s.Number}
}

// StepTask is a task that a step has started.
type StepTask struct {
	ID               routing.TaskID
	Queue, Key, Kind string
}

type errorRecord ErrorParts

func (e *errorRecord) Fields() []any {
	return []any{&e.Type, &e.Message, &e.Stack, &e.Details, &e.DetailsFormat}
}

// PackedValue is the format of a Value followed by its bytes, or empty for none.
type PackedValue string

// Pack packs a value, which may be nil.
func (v *Value) Pack() PackedValue {
	if v == nil {
		return ""
	}
	return PackedValue(string([]byte{v.Format}) + string(v.Bytes))
}

// Unpack reverses Value.Pack.
func (p PackedValue) Unpack() *Value {
	if p == "" {
		return nil
	}
	return &Value{p[0], []byte(p[1:])}
}

// StepName leads from a name to its entry. Signals and steps have names of their own.
type StepName struct {
	Seq    uint64
	Signal bool
	Name   string
	Number uint64
}

func (n *StepName) Fields() []any { return []any{&n.Seq, &n.Signal, &n.Name, &n.Number} }

func (n *StepName) Key(uid uint64) (keyspace.Space, []byte) {
	return SpaceJournals, append(appendFlag(journalKey(uid, n.Seq, partNames), n.Signal), n.Name...)
}

// LogChunk has consecutive lines of a log.
type LogChunk struct {
	Seq        uint64
	Last       int64 // the number of its last line
	Attempt    int32
	Text       string // see SetLines
	Extensions Extensions
}

func (c *LogChunk) Fields() []any { return []any{&c.Seq, &c.Last, &c.Attempt, &c.Text, &c.Extensions} }

func (c *LogChunk) Key(uid uint64) (keyspace.Space, []byte) {
	return SpaceJournals, binary.BigEndian.AppendUint64(journalKey(uid, c.Seq, partLog), uint64(c.Last))
}

// Size is like Step.Size.
func (c *LogChunk) Size() int64 { return int64(64 + len(c.Text)) }

// LogLine is a line of a log.
type LogLine struct {
	At                int64 // unix nanoseconds
	Level, Step, Text string
}

func (l *LogLine) Fields() []any { return []any{&l.At, &l.Level, &l.Step, &l.Text} }

// SetLines sets Text.
func (c *LogChunk) SetLines(lines []LogLine) {
	var b []byte
	for i := range lines {
		b = appendFields(b, lines[i].Fields())
	}
	c.Text = string(b)
}

// Lines returns as many lines as can be read.
func (c *LogChunk) Lines() (lines []LogLine) {
	for r := (Reader{Rest: []byte(c.Text)}); len(r.Rest) > 0; {
		var l LogLine
		r.fields(l.Fields())
		if r.Bad {
			break
		}
		lines = append(lines, l)
	}
	return lines
}

// JournalTimerKind says what a journal timer is for. The numbers are on disk.
type JournalTimerKind uint8

// The kinds of journal timers.
const (
	TimerResume JournalTimerKind = iota + 1 // lets a suspended task go on
	TimerCancel                             // cancels the children of a task that has ended
	TimerRemove                             // deletes the journal and the log of such a task
)

// JournalTimer is something that has to be done about a journal at a time of the partition's clock.
type JournalTimer struct {
	At   int64
	Seq  uint64
	Kind JournalTimerKind
}

func (c *JournalTimer) Fields() []any { return []any{&c.At, &c.Seq, (*uint8)(&c.Kind)} }

func (c *JournalTimer) Key(uid uint64) (keyspace.Space, []byte) {
	return SpaceJournals, append(binary.BigEndian.AppendUint64(waitsKey(uid, journalTimers, uint64(c.At)), c.Seq), byte(c.Kind))
}

// JournalTimer returns the journal timer of task seq, which is Suspended.
func (h *Held) JournalTimer(seq uint64) *JournalTimer {
	return &JournalTimer{h.At &^ OwnTime, seq, TimerResume}
}

// JournalKeys returns the keys of up to limit rows of a task's journal and log.
func JournalKeys(v View, uid, seq uint64, limit int) (keys [][]byte, err error) {
	err = v.Scan(SpaceJournals, journalKey(uid, seq, partHead), journalKey(uid, seq+1, partHead), false, func(key, _ []byte) bool {
		keys = append(keys, bytes.Clone(key))
		return len(keys) < limit
	})
	return keys, err
}

// DeleteJournal deletes all of these rows.
func (b *Batch) DeleteJournal(uid, seq uint64) {
	k := b.Op(OpDeleteRange, SpaceJournals)
	b.Args = append(b.Args, journalKey(uid, seq, partHead)...)
	b.EndKey(k)
	v := b.BeginValue()
	b.Args = append(b.Args, journalKey(uid, seq+1, partHead)...)
	b.EndValue(v)
}
