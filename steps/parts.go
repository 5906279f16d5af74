package steps

import (
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/digest"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
)

type childSpec = v1.RecordStepsRequest_Child

// recordChildren records an add or a gather, in parts if it is large.
func (r *run) recordChildren(c *call, step *record) (stored *v1.Step, err error) {
	all := step.Children
	room := r.RequestRoom() / 2 // The rest is for the framing, and for a server that forwards it.
	if partLength(all, room) == len(all) {
		return r.recordStart(c, step)
	}
	if !r.Has(rpc.FeatureLargeGathers) {
		if len(all) > api.MaxChildren {
			return nil, misuse(c.label, "it has %d children, but at most %d are allowed until the server is upgraded", len(all), api.MaxChildren)
		}
		return r.recordStart(c, step)
	}
	r.mu.Lock()
	all = inRecordedOrder(all, r.journal.Children(c.stored))
	r.mu.Unlock()
	for offset := 0; offset < len(all) && err == nil; {
		part := &record{Wait: step.Wait, IgnoreFailures: step.IgnoreFailures, ChildrenTotal: int32(len(all)), ChildrenOffset: int32(offset)}
		part.Children = all[offset : offset+partLength(all[offset:], room)]
		offset += len(part.Children)
		stored, err = r.recordStart(c, part)
	}
	return stored, err
}

// partLength returns how many of the first children go into one record, which is at least one if there are any.
func partLength(children []*childSpec, room int) (n int) {
	for n < min(len(children), api.MaxChildren) {
		room -= proto.Size(children[n])
		if room < 0 && n > 0 {
			break
		}
		n++
	}
	return n
}

// inRecordedOrder puts the children first that have entries, from a run that was interrupted or redriven.
func inRecordedOrder(children []*childSpec, entries []*v1.Step) []*childSpec {
	if len(entries) == 0 || len(entries) > len(children) {
		return children
	}
	recorded := make([]string, len(children))
	current := make([]string, len(children))
	for i, s := range entries {
		recorded[i] = s.GetDigest()
	}
	for i, c := range children {
		current[i] = c.GetDigest()
	}
	indexes, _ := digest.Match(recorded, current)
	sorted := make([]*childSpec, len(children))
	for i, c := range children {
		sorted[indexes[i]] = c
	}
	return sorted
}
