package push

import (
	"encoding/json"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/api"
)

// parent is a task that the pushed one has waited for.
type parent struct {
	ID    string `json:"id"`
	Queue string `json:"queue"`
	Key   string `json:"key,omitempty"`
}

// envelope returns the body of a request. It has everything about the task, because headers are not signed.
func envelope(namespace string, job *switchyard.Job) ([]byte, error) {
	e := struct {
		ID          string            `json:"id"`
		Namespace   string            `json:"namespace"`
		Queue       string            `json:"queue"`
		Kind        string            `json:"kind"`
		Attempt     int               `json:"attempt"`
		MaxAttempts int               `json:"maxAttempts"`
		AddedAt     time.Time         `json:"addedAt"`
		Key         string            `json:"key,omitempty"`
		FairnessKey string            `json:"fairnessKey,omitempty"`
		Headers     map[string]string `json:"headers,omitempty"`
		After       []parent          `json:"after,omitempty"`
		Failed      json.RawMessage   `json:"failed,omitempty"`
		Text        *string           `json:"text,omitempty"`
		Payload     []byte            `json:"payload,omitzero"`
	}{
		ID: job.ID, Namespace: namespace, Queue: job.Queue, Kind: job.Kind, Attempt: job.Attempt, MaxAttempts: job.MaxAttempts,
		AddedAt: job.AddedAt.UTC(), Key: job.Key, FairnessKey: job.FairnessKey, Headers: job.Headers,
	}
	for _, ref := range job.After() {
		e.After = append(e.After, parent{ID: ref.ID, Queue: ref.Queue, Key: ref.Key})
	}
	if failed, ok := job.Headers[api.HeaderFailure]; ok {
		if _, err := job.Failed(); err == nil && json.Valid([]byte(failed)) {
			e.Failed = json.RawMessage(failed)
		}
	}
	switch {
	case job.Format == switchyard.FormatJSON && utf8.Valid(job.Payload) && json.Valid(job.Payload):
		// The encoder would change the payload's white space and escapes.
		head, err := json.Marshal(e)
		if err != nil {
			return nil, err
		}
		return slices.Concat(head[:len(head)-1], []byte(`,"json":`), job.Payload, []byte("}")), nil
	case job.Format == switchyard.FormatText && utf8.Valid(job.Payload):
		e.Text = new(string(job.Payload))
	case job.Payload == nil:
		e.Payload = []byte{}
	default:
		e.Payload = job.Payload
	}
	return json.Marshal(e)
}
