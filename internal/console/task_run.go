package console

import (
	"strconv"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/console/runview"
)

const (
	// listedEntries and listedLines are the lengths of a page of a timeline and of a log.
	listedEntries = 50
	listedLines   = 200
	// longJournal is the number of entries above which an open page reads a journal less often.
	longJournal = 1000
	// entryBytes is about the memory for an entry of a timeline.
	entryBytes = 1 << 10
)

// readTimeline reads the journal of a task, without the values above maxValue. If visit is not nil, it sees each step
// whole, and ends the reading by returning false.
func (r *request) readTimeline(t *v1.Task, maxValue int32, visit func(*v1.Step, *runview.Entry) bool) (*runview.Timeline, error) {
	state := taskState(t.GetState())
	entries := int(t.GetRun().GetSteps())
	line := &runview.Timeline{Now: r.Now, Stopped: state.Dead() || state.Ended()}
	var age maxAge
	if entries > longJournal {
		age = r.seldom()
	}
	req := &v1.ListStepsRequest{Namespace: r.Namespace, Queue: t.GetQueue(), Id: t.GetId(), Key: t.GetKey(), MaxValueBytes: maxValue}
	// One page is in memory at a time, so only the largest counts.
	for more, largest := entries > 0, 0; more; more = req.PageToken != "" {
		resp, err := r.steps.ListSteps(r.ctx, req, age, passing{})
		if err != nil {
			return nil, err
		}
		grown := max(proto.Size(resp)-largest, 0)
		if err := r.hold(2*grown + entryBytes*len(resp.GetSteps())); err != nil {
			return nil, err
		}
		for _, s := range resp.GetSteps() {
			if e := line.Add(s); visit != nil && !visit(s, e) {
				return line, nil
			}
		}
		req.PageToken = resp.GetNextPageToken()
		largest += grown
	}
	return line, nil
}

// window is the part of a list that a page shows, counted from 1.
type window struct {
	From, To, Of int64
	Links        []link
}

// window returns the items up to the one that a parameter of the URL names, or else up to usual.
func (r *request) window(parameter string, size, usual, of int64) window {
	to, err := strconv.ParseInt(r.Query.Get(parameter), 10, 64)
	if err != nil {
		to = usual
	}
	return r.windowTo(to, parameter, size, usual, of)
}

func (r *request) windowTo(to int64, parameter string, size, usual, of int64) window {
	to = min(max(to, size), of)
	w := window{From: max(to-size, 0) + 1, To: to, Of: of}
	add := func(name string, to int64) {
		value := strconv.FormatInt(to, 10)
		if to == usual {
			value = "" // Without the parameter, the page follows a list that grows.
		}
		w.Links = append(w.Links, link{Name: name, URL: r.Here(parameter, value)})
	}
	if w.From > 1 {
		add("First", size)
		add("Previous", to-size)
	}
	if to < of {
		add("Next", min(to+size, of))
		add("Last", of)
	}
	return w
}

// entryTable is a page of a timeline, or of the children of a gather.
type entryTable struct {
	window
	Rows []entryRow
	Span time.Duration
}

type entryRow struct {
	runview.Row
	// Present is the task of a child without an outcome, if it was looked up.
	Present *relative
}

func (r *request) entryTable(entries []*runview.Entry, usual int) *entryTable {
	table := &entryTable{window: r.window("steps-to", listedEntries, int64(usual), int64(len(entries)))}
	rows, span := runview.Rows(entries[table.From-1 : table.To])
	var unfinished []*relative
	for _, row := range rows {
		var present *relative
		if row.Child() && row.Waiting() {
			present = &relative{TaskRef: row.Task}
			unfinished = append(unfinished, present)
		}
		table.Rows = append(table.Rows, entryRow{row, present})
	}
	r.lookUp(unfinished)
	table.Span = span
	return table
}

// shownLog is a page of a task's log.
type shownLog struct {
	window
	runview.Log
}

func (r *request) readLog(t *v1.Task) (*shownLog, error) {
	last := t.GetRun().GetLogLines()
	w := r.window("log-to", listedLines, last, last)
	req := &v1.ReadLogRequest{Namespace: r.Namespace, Queue: t.GetQueue(), Id: t.GetId(), Key: t.GetKey(), Cursor: w.From - 1}
	var lines []*v1.LogLine
	for more := true; more; {
		resp, err := r.steps.ReadLog(r.ctx, req)
		if err != nil {
			return nil, err
		}
		lines = append(lines, resp.GetLines()...)
		req.Cursor = resp.GetCursor()
		// A page of nothing but dropped lines reaches on to the first that are kept.
		if len(lines) > 0 && lines[0].GetNumber() > w.To && w.To < last {
			from := w.From
			w = r.windowTo(lines[0].GetNumber()+listedLines-1, "log-to", listedLines, last, last)
			w.From = from
		}
		more = resp.GetMore() && req.Cursor < w.To
	}
	return &shownLog{w, runview.NewLog(lines, w.From-1, w.To)}, nil
}

// taskRun is what a task's page shows of its journal and its log. Either may be nil, and a problem then says why.
type taskRun struct {
	Table                    *entryTable
	Log                      *shownLog
	Streams                  []shownStream
	TableProblem, LogProblem string
	timeline                 *runview.Timeline
}

func (r *request) readRun(t *v1.Task) (run taskRun) {
	var err error
	if run.timeline, err = r.readTimeline(t, runview.PreviewBytes, nil); err != nil {
		run.TableProblem = reason.From(err).Message()
	} else if entries := run.timeline.Entries; len(entries) > 0 {
		run.Table = r.entryTable(entries, len(entries))
	}
	if t.GetRun().GetLogLines() > 0 && r.May("payloads", t.GetQueue()) {
		if run.Log, err = r.readLog(t); err != nil {
			run.LogProblem = reason.From(err).Message()
		}
	}
	run.Streams = r.readStreams(t)
	return run
}

func suspended(t *v1.Task) bool { return t.GetHeldBy() == v1.HoldReason_HOLD_REASON_SUSPENDED }

// Suspended reports whether the task waits at a step, and Wait says for what.
func (d *taskDetail) Suspended() bool { return suspended(d.Task) }
func (d *taskDetail) Wait() string    { return runview.Wait(d.GetRun().GetWaiting()) }

// Sleeping reports whether the task waits only for a time, and Receiving whether it waits for a signal.
func (d *taskDetail) Sleeping() bool {
	return d.GetRun().GetWaiting().GetType() == v1.StepType_STEP_TYPE_SLEEP
}

func (d *taskDetail) Receiving() bool {
	return d.GetRun().GetWaiting().GetType() == v1.StepType_STEP_TYPE_RECEIVE
}
