package taskcmd

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

// isJSON reports whether a payload is marked as JSON. A line such as 42 or true is more likely meant as text.
func isJSON(payload []byte) bool {
	start := bytes.TrimLeft(payload, " \t\r\n")
	return len(start) > 0 && (start[0] == '{' || start[0] == '[') && json.Valid(payload) && utf8.Valid(payload)
}

// valueView is a result, a checkpoint or the details of an error. Exactly one field is set.
type valueView struct {
	JSON   json.RawMessage `json:"json,omitzero"`
	Text   *string         `json:"text,omitzero"`
	Base64 []byte          `json:"base64,omitzero"`
}

func viewValue(v switchyard.Value) *valueView {
	switch {
	case v.IsZero():
		return nil
	case !utf8.Valid(v.Data) || v.Format == switchyard.FormatBytes:
		return &valueView{Base64: v.Data}
	case v.Format == switchyard.FormatJSON && json.Valid(v.Data):
		return &valueView{JSON: v.Data}
	}
	return &valueView{Text: new(string(v.Data))}
}

func valueOf(p *v1.Value) switchyard.Value {
	if p == nil {
		return switchyard.Value{}
	}
	v := switchyard.BytesValue(p.GetPayload())
	v.Format = switchyard.Format(p.GetPayloadFormat())
	return v
}

// dataText returns the size and the beginning of a payload or a value.
func dataText(data []byte) string {
	return fmt.Sprintf("%s  %s", text.Plural(len(data), "byte"), cli.Printable(strings.TrimRight(envelope.Text(data), "\n"), 300))
}

func valueText(p *v1.Value) string {
	if p == nil {
		return ""
	}
	return dataText(p.GetPayload())
}

type progressView struct {
	Fraction  *float64   `json:"fraction,omitempty"`
	Text      string     `json:"text,omitempty"`
	UpdatedAt *time.Time `json:"updated_at,omitempty"`
}

func viewProgress(p *v1.Progress) *progressView {
	if p == nil {
		return nil
	}
	return &progressView{p.Fraction, p.GetText(), cli.ViewTime(p.GetUpdatedAt())}
}

// line returns "40% resizing", with at most limit characters of the text.
func (p *progressView) line(limit int) string {
	switch {
	case p == nil:
		return ""
	case p.Fraction == nil:
		return cli.Printable(p.Text, limit)
	}
	// Only what is finished reads as 100%.
	return strings.TrimSpace(fmt.Sprintf("%d%% %s", int(*p.Fraction*100+1e-9), cli.Printable(p.Text, limit)))
}

// missingResult says why a completed task has no result to show, or returns nil if it has one or never had.
func missingResult(id string, state switchyard.ResultState) error {
	switch state {
	case switchyard.ResultExpired:
		return cli.Exitf(cli.ExitNotFound, "task %s is completed, but %w; --keep-result sets for how long it is", id, switchyard.ErrResultExpired)
	case switchyard.ResultWithheld:
		return cli.Exitf(cli.ExitRefused, "task %s is completed, but %w", id, switchyard.ErrResultWithheld)
	}
	return nil
}
