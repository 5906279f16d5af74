package erasure

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
)

// Schedules, settings and operations are an operator's to change, so an erasure only reports those that have a text of its filter.

// findMentions adds their gaps to the ledger.
func (j *job) findMentions(ctx context.Context) error {
	texts := textsOf(j.request.GetFilter())
	if j.progress.GetHistoryOnly() || (len(texts.names) == 0 && texts.part == "") {
		return nil
	}
	return j.eachQueue(ctx, func(row *v1.StoredQueue) error {
		namespace, queue := row.GetNamespace(), row.GetName()
		note := func(why v1.ErasureGapReason, m proto.Message) {
			if texts.occurIn(m) {
				j.ledger.gaps.add(why, queue, 1)
			}
		}
		settings := proto.CloneOf(row)
		settings.Namespace, settings.Name = "", ""
		note(v1.ErasureGapReason_ERASURE_GAP_REASON_SETTINGS, settings)
		for token, more := "", true; more; more = token != "" {
			page, err := j.svc.ListSchedules(ctx, &v1.ListSchedulesRequest{Namespace: namespace, Queue: queue, PageSize: background.PageRows, PageToken: token})
			if err != nil {
				return err
			}
			for _, s := range page.GetSchedules() {
				note(v1.ErasureGapReason_ERASURE_GAP_REASON_SCHEDULE, s.GetSpec())
			}
			token = page.GetNextPageToken()
		}
		for token, more := "", true; more; more = token != "" {
			page, err := j.svc.ListOperations(ctx, &v1.ListOperationsRequest{Namespace: namespace, Queue: queue, PageSize: background.PageRows, PageToken: token})
			if err != nil {
				return err
			}
			for _, op := range page.GetOperations() {
				note(v1.ErasureGapReason_ERASURE_GAP_REASON_OPERATION, op.GetRequest().GetFilter())
			}
			token = page.GetNextPageToken()
		}
		return nil
	})
}

// filterTexts are those by which a filter can name a person.
type filterTexts struct {
	names []string // count where a field is equal to one
	part  string   // counts wherever it is; in lower case
}

func textsOf(f *v1.TaskFilter) filterTexts {
	names := slices.AppendSeq([]string{f.GetKey(), f.GetFairnessKey()}, maps.Values(f.GetHeaders()))
	return filterTexts{slices.DeleteFunc(names, func(name string) bool { return name == "" }), strings.ToLower(f.GetPayloadContains())}
}

func (t filterTexts) occurIn(m proto.Message) (found bool) {
	check := func(value any) {
		switch value := value.(type) {
		case string:
			found = found || slices.Contains(t.names, value) || (t.part != "" && strings.Contains(strings.ToLower(value), t.part))
		case []byte:
			found = found || (t.part != "" && bytes.Contains(bytes.ToLower(value), []byte(t.part)))
		}
	}
	_ = protorange.Range(m.ProtoReflect(), func(path protopath.Values) error { // It fails only if this function does.
		last := path.Index(-1)
		if last.Step.Kind() == protopath.MapIndexStep {
			check(last.Step.MapIndex().Interface())
		}
		check(last.Value.Interface())
		return nil
	})
	return found
}
