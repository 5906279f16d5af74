package audit

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"slices"

	shop "github.com/switchyard-dev/switchyard/internal/test/shop/audit"
)

// The harms, as the words for several of them.
const (
	Unapproved    shop.Harm = "refunds without their own approval"
	UntrueAnswer  shop.Harm = "clicks whose answers were untrue"
	Unanswered    shop.Harm = "accepted messages without a reply"
	WrongReply    shop.Harm = "messages with a wrong reply"
	StepRepeated  shop.Harm = "calls that were made again after they had been recorded"
	ConsentLost   shop.Harm = "completions with another consent than the customer's"
	WrongDocument shop.Harm = "documents that are not ready, or not indexed as uploaded"
	Refused       shop.Harm = "requests with an unexpected status"
)

// A Report is the outcome of an audit, which is passed if it has no harms.
type Report struct {
	Harms map[shop.Harm][]string
	// These count what has happened. Interrupted counts the calls that were rightly made again with their keys.
	Messages, Refunds, Expired, LateClicks, Uploads, Interrupted int
}

func (r Report) String() string {
	return fmt.Sprintf("messages %d, refunds %d, expired links %d, late clicks %d, uploads %d; interrupted steps %d",
		r.Messages, r.Refunds, r.Expired, r.LateClicks, r.Uploads, r.Interrupted)
}

// Findings has a line for each harm, with some examples.
func (r Report) Findings() []string { return shop.Report{Harms: r.Harms}.Findings() }

func (r *Report) harmIf(harmed bool, harm shop.Harm, subject string) {
	if harmed {
		r.Harms[harm] = append(r.Harms[harm], subject)
	}
}

// Check audits a run that has come to rest.
func Check(told Told, record []Call) Report {
	r := Report{Harms: map[shop.Harm][]string{}}
	succeeded := slices.DeleteFunc(slices.Clone(record), func(c Call) bool { return c.Status != http.StatusOK })
	effects := r.checkRepeats(succeeded)
	clicks := map[string][]Click{}
	for _, c := range told.Clicks {
		clicks[c.Message] = append(clicks[c.Message], c)
	}
	for _, m := range told.Messages {
		r.checkMessage(m, effects)
		r.checkRefund(m, clicks[m.ID], effects)
	}
	for _, up := range told.Uploads {
		r.checkUpload(up, effects[effect{Index, up.ID}])
	}
	return r
}

// effect is what one step does for a message or a document.
type effect struct{ call, subject string }

// checkRepeats returns the first call for each effect. An interrupted step repeats its call with the same key. The steps of a chat
// run one after the other, so any later call proves that it was recorded.
func (r *Report) checkRepeats(calls []Call) map[effect]*Call {
	first := map[effect]*Call{}
	lastOfChat := map[string]string{}
	for i := range calls {
		c := &calls[i]
		e := effect{c.Call, c.Body.Message + c.Body.Document}
		if c.Call == Archive {
			e.subject = c.Key // A chat is archived each time that it is idle.
		}
		switch {
		case c.Call == Embed: // It is a task, not a step.
			continue
		case first[e] == nil:
			first[e] = c
		case first[e].Key != c.Key || (c.Body.Chat != "" && lastOfChat[c.Body.Chat] != c.Key):
			r.harmIf(true, StepRepeated, e.call+" for "+e.subject)
		default:
			r.Interrupted++
		}
		lastOfChat[c.Body.Chat] = c.Key
	}
	return first
}

func (r *Report) checkMessage(m Message, effects map[effect]*Call) {
	if m.Status != http.StatusAccepted {
		r.harmIf(true, Refused, fmt.Sprint(m.Status, " for message ", m.ID))
		return
	}
	r.Messages++
	reply, completion := effects[effect{Reply, m.ID}], effects[effect{Complete, m.ID}]
	r.harmIf(reply == nil, Unanswered, m.ID)
	r.harmIf(completion != nil && completion.Body.Training != m.Training, ConsentLost, m.ID)
	if reply == nil {
		return
	}
	right := reply.Body.Text == "You said: "+m.Text
	if m.Refund > 0 {
		right = (reply.Body.Text == "refunded") == (effects[effect{Refund, m.ID}] != nil)
	}
	r.harmIf(!right || reply.Body.Chat != m.Chat, WrongReply, m.ID)
	if reply.Body.Text == "expired" {
		r.Expired++
	}
}

func (r *Report) checkRefund(m Message, clicks []Click, effects map[effect]*Call) {
	refund, reply := effects[effect{Refund, m.ID}], effects[effect{Reply, m.ID}]
	if refund != nil {
		r.Refunds++
		approved := slices.ContainsFunc(clicks, func(c Click) bool { return c.Approved && c.At.Before(refund.At()) })
		r.harmIf(!approved || refund.Body.Amount != m.Refund, Unapproved, m.ID)
	}
	counted := false
	for _, c := range clicks {
		switch c.Status {
		case http.StatusOK:
			counted = true
			r.harmIf(reply != nil && (c.Approved != (refund != nil) || reply.Body.Text == "expired"), UntrueAnswer, "200 for "+m.ID)
		case http.StatusGone:
			r.LateClicks++
		case http.StatusConflict:
		default:
			r.harmIf(true, Refused, fmt.Sprint(c.Status, " for a click on ", m.ID))
		}
	}
	decided := reply != nil && reply.Body.Text != "expired"
	r.harmIf(len(clicks) > 0 && !counted && decided, UntrueAnswer, "only refusals for "+m.ID)
}

func (r *Report) checkUpload(up Upload, indexed *Call) {
	if up.Status != http.StatusAccepted {
		r.harmIf(true, Refused, fmt.Sprint(up.Status, " for document ", up.ID))
		return
	}
	r.Uploads++
	var vectors [][4]int
	for _, line := range up.Lines {
		sum := sha256.Sum256([]byte(line))
		vectors = append(vectors, [4]int{int(sum[0]), int(sum[1]), int(sum[2]), int(sum[3])})
	}
	right := indexed != nil && indexed.Body.Tenant == up.Tenant && slices.Equal(indexed.Body.Vectors, vectors) && up.Chunks == len(up.Lines)
	r.harmIf(!right, WrongDocument, up.ID)
}

// Delayed returns how many chunks of each tenant the provider has refused with a status.
func Delayed(record []Call, status int) map[string]int {
	counts := map[string]int{}
	seen := map[string]bool{}
	for _, c := range record {
		for _, chunk := range c.Body.Inputs {
			if c.Status == status && !seen[chunk.Key] {
				seen[chunk.Key] = true
				counts[chunk.Tenant]++
			}
		}
	}
	return counts
}
