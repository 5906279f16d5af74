package runview

import (
	"encoding/json"
	"fmt"
	"strings"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

// Passage is what one call of a step's function, or one start of the handler, has written to a stream without a gap.
type Passage struct {
	// First is its first entry.
	First *v1.StreamEntry
	// Text has strings as they are, and other values on lines of their own. It is empty if Encoding is set.
	Text string
	// Encoding is the label of encoded entries.
	Encoding string
	Entries  int
}

// Passages joins the entries of a stream.
func Passages(entries []*v1.StreamEntry) (all []Passage) {
	for _, e := range entries {
		label := envelope.Label(e.GetValue().GetPayload())
		if len(all) == 0 || !all[len(all)-1].goesOnWith(e, label) {
			all = append(all, Passage{First: e, Encoding: label})
		}
		all[len(all)-1].add(e.GetValue())
	}
	return all
}

func (p *Passage) goesOnWith(e *v1.StreamEntry, label string) bool {
	return !e.GetRestarted() && e.GetDropped() == 0 && e.GetStep() == p.First.GetStep() && label == p.Encoding
}

func (p *Passage) add(v *v1.Value) {
	p.Entries++
	if p.Encoding != "" {
		return
	}
	data := v.GetPayload()
	var token string
	switch format := v.GetPayloadFormat(); {
	case format == v1.PayloadFormat_PAYLOAD_FORMAT_TEXT:
		p.Text += string(data)
	case format != v1.PayloadFormat_PAYLOAD_FORMAT_JSON:
		p.addLine(fmt.Sprintf("(%s)", text.Plural(len(data), "byte")))
	case strings.HasPrefix(string(data), `"`) && json.Unmarshal(data, &token) == nil:
		p.Text += token
	default:
		p.addLine(string(data))
	}
}

func (p *Passage) addLine(line string) {
	if p.Text != "" && !strings.HasSuffix(p.Text, "\n") {
		p.Text += "\n"
	}
	p.Text += line + "\n"
}
