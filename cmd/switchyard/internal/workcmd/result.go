package workcmd

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
)

var resultFormats = map[string]switchyard.Format{"text": switchyard.FormatText, "json": switchyard.FormatJSON, "bytes": switchyard.FormatBytes}

const (
	// maxResult stands in for the limit of a server that has not told it. No server accepts larger requests.
	maxResult = 16 << 20
	// limitLasts is how long the server's limit is believed. A reload can change it.
	limitLasts = 30 * time.Second
)

// results turns the outputs of commands into results.
type results struct {
	format  string
	client  *switchyard.Client
	timeout time.Duration

	mu    sync.Mutex
	limit int
	asked time.Time
}

// maxBytes returns the size of the largest result, which is how much of an output is worth keeping.
func (r *results) maxBytes(parent context.Context) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.asked) > limitLasts {
		ctx, cancel := context.WithTimeout(parent, r.timeout)
		defer cancel()
		if info, err := r.client.ServerInfo(ctx); err == nil {
			r.limit = int(info.Limits.GetResultBytes())
		}
		r.asked = time.Now()
	}
	if r.limit == 0 {
		return maxResult
	}
	return r.limit
}

// refuse is the error for an output that cannot be a result. Another attempt would not help.
func refuse(errorType, why string) error {
	text := errorType + ": " + why
	return &attemptError{text: text, brief: text, permanent: true, parts: switchyard.Failure{Type: errorType, Message: why}}
}

// set makes the output of a successful command the job's result.
func (r *results) set(job *switchyard.Job, output *cappedBuffer) error {
	if output.cut() {
		return refuse(switchyard.FailureResultTooLarge, fmt.Sprintf("the output has %d bytes, but a result can have at most %d", output.written, output.limit))
	}
	return setResult(job, r.format, output.Bytes())
}

func setResult(job *switchyard.Job, formatName string, data []byte) error {
	if err := checkResult(formatName, data); err != nil {
		return err
	}
	storeResult(job, formatName, data)
	return nil
}

func checkResult(formatName string, data []byte) error {
	format := resultFormats[formatName]
	switch {
	case len(data) == 0:
	case format != switchyard.FormatBytes && !utf8.Valid(data):
		return refuse(switchyard.FailureInvalidResult, "the output is not UTF-8; use --result bytes")
	case format == switchyard.FormatJSON && !json.Valid(data):
		return refuse(switchyard.FailureInvalidResult, "the output is not one JSON value: "+cli.Printable(json.Unmarshal(data, new(json.RawMessage)).Error(), 200))
	}
	return nil
}

func storeResult(job *switchyard.Job, formatName string, data []byte) {
	format := resultFormats[formatName]
	if len(data) == 0 && format == switchyard.FormatJSON {
		return // No result reads as null.
	}
	value := switchyard.BytesValue(data)
	value.Format = format
	job.SetResult(value)
}
