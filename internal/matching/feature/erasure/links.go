package erasure

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/google/uuid"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// What a task says of other tasks and of offloaded objects.

func header(e *rows.Erasable, name string) string {
	for _, h := range e.Body.Headers {
		if h.Key == name {
			return h.Value
		}
	}
	return ""
}

// appendLink leaves out one that is not valid. Producers can set any header.
func appendLink(links []*v1.TaskLink, queue, id string) []*v1.TaskLink {
	if queue == "" || !utf8.ValidString(queue) {
		return links
	}
	parsed, err := uuid.Parse(id)
	if err != nil {
		return links
	}
	return append(links, &v1.TaskLink{Queue: queue, Id: parsed[:]})
}

// originOf returns the task that this one was before a move, if any.
func originOf(e *rows.Erasable) []*v1.TaskLink {
	return appendLink(nil, header(e, api.HeaderOriginQueue), header(e, api.HeaderOriginID))
}

// isCopy reports whether a task has its payload from another one, which may have been added long before.
func isCopy(e *rows.Erasable) bool {
	return header(e, api.HeaderOriginID) != "" || header(e, api.HeaderFailure) != ""
}

func linkTo(caller *rows.Caller) *v1.TaskLink {
	return &v1.TaskLink{Queue: caller.Queue, Id: caller.ID[:], Partition: caller.Partition}
}

// keyedParents returns the parents whose keys a task has.
func keyedParents(e *rows.Erasable) (links []*v1.TaskLink) {
	for _, p := range e.Body.Parents() {
		if p.Key != "" {
			links = append(links, &v1.TaskLink{Queue: p.Queue, Id: p.ID[:], Key: strings.ToValidUTF8(p.Key, "")})
		}
	}
	return links
}

// sourcesOf returns the tasks to which a task belongs.
func sourcesOf(e *rows.Erasable) []*v1.TaskLink {
	sources := originOf(e)
	if caller := e.Constraints.GetCaller(); caller != nil {
		sources = append(sources, linkTo(caller))
	}
	if report := header(e, api.HeaderFailure); report != "" {
		var failed struct{ ID, Queue string }
		_ = json.Unmarshal([]byte(report), &failed) // It then names no task.
		sources = appendLink(sources, failed.Queue, failed.ID)
	}
	return sources
}

// describe returns what an erasure has to know of a task once that is gone.
func describe(v rows.View, uid uint64, e *rows.Erasable) (*v1.ErasedTask, error) {
	d := &v1.ErasedTask{Id: e.ID[:], Cancelled: !e.Gone}
	// A move keeps the ID. With another one, the headers may be a copy of those of somebody else's task.
	d.Links = slices.DeleteFunc(originOf(e), func(origin *v1.TaskLink) bool { return !bytes.Equal(origin.GetId(), e.ID[:]) })
	if caller := e.Constraints.GetCaller(); caller != nil && caller.Gathers && (e.Gone || e.State == rows.StoredDead) {
		d.Gatherer = linkTo(caller)
	}
	note := func(value []byte) {
		if name, ok := envelope.Object(value); ok && !slices.Contains(d.Objects, name) {
			d.Objects = append(d.Objects, name)
		}
	}
	note(e.Body.Payload)
	// The handler may have only a result left, and so not name this task.
	if handler := e.HandlerLink(); handler != nil && handler.Queue != "" {
		d.Links = append(d.Links, &v1.TaskLink{Queue: handler.Queue, Id: handler.ID[:]})
	}
	var value *rows.Value
	var err error
	if e.Kept.HasResult() {
		value, err = rows.GetResult(v, uid, e.Seq)
	} else if !e.Gone && e.Started() {
		value, err = rows.GetCheckpoint(v, uid, e.Seq)
	}
	if value != nil {
		note(value.Bytes)
	}
	if err != nil {
		return nil, err
	}
	attempts, err := failedAttempts(v, uid, e)
	for _, a := range attempts {
		note([]byte(a.Parts().Details))
	}
	if err != nil || e.Journal == nil {
		return d, err
	}
	return d, rows.Each(v, uid, &rows.Step{Seq: e.Seq}, &rows.Step{Seq: e.Seq, Number: rows.SeqEnd}, func(s *rows.Step) bool {
		if value := s.Value.Unpack(); value != nil {
			note(value.Bytes)
		}
		note([]byte(s.Error.Details))
		if s.Type == rows.StepChild || s.Type == rows.StepAdd {
			d.Links = append(d.Links, &v1.TaskLink{Queue: s.Task.Queue, Id: s.Task.ID[:]})
		}
		return true
	})
}

func failedAttempts(v rows.View, uid uint64, e *rows.Erasable) ([]rows.Attempt, error) {
	task := &e.StoredTask
	if e.Gone {
		if !e.Kept.Whole() {
			return nil, nil
		}
		task = &rows.StoredTask{Seq: e.Seq, Attempt: e.Kept.Failures}
	}
	last, err := rows.Attempts(v, uid, task)
	if err != nil {
		return nil, err
	}
	earlier, err := rows.GetArchive(v, uid, e.Seq)
	return append(earlier.Attempts, last...), err
}
