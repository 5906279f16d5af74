package alerts

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/url"
	"strings"
	"time"
	"unicode"

	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/internal/cluster/doctor"
	"github.com/switchyard-dev/switchyard/internal/diagnose/lag"
)

// source is where a message comes from.
type source struct{ cluster, node, console string }

// jsonAlert is part of the API.
type jsonAlert struct {
	ID     string `json:"id"`
	Status string `json:"status"`
	Key
	Severity  string    `json:"severity"`
	Summary   string    `json:"summary"`
	Advice    string    `json:"advice,omitempty"`
	URL       string    `json:"url,omitempty"`
	StartedAt time.Time `json:"started_at"`
	EndedAt   time.Time `json:"ended_at,omitzero"`
	Lapse     lapse     `json:"end_reason,omitempty"`
}

func (e event) status() string {
	if e.stage == ended {
		return "resolved"
	}
	return "firing"
}

func (e event) severity() string {
	if e.Critical {
		return "critical"
	}
	return "warning"
}

// summary begins with what the problem is about, if its text does not say.
func (e event) summary() string {
	switch {
	case e.Queue != "":
		return "queue " + e.Namespace + "/" + e.Queue + ": " + e.Summary
	case e.Node != "":
		return "node " + e.Node + ": " + e.Summary
	}
	return e.Summary
}

func (e event) advice() string {
	switch {
	case e.Problem == Problem(lag.ProblemDeadTasks):
		return "run " + text.Command(e.Namespace, "queue errors", []string{e.Queue})
	case e.Queue != "":
		return "run " + text.Command(e.Namespace, "explain", []string{e.Queue})
	}
	return e.Advice
}

// link returns the page of the console that shows a problem, or nothing.
func (s source) link(k Key) string {
	switch {
	case s.console == "":
		return ""
	case k.Queue != "":
		return s.console + "queue?" + url.Values{"ns": {k.Namespace}, "queue": {k.Queue}}.Encode()
	case k.Problem == doctor.CredentialExpiring, k.Problem == doctor.CredentialExpired:
		return s.console + "access"
	}
	return s.console + "cluster"
}

// messageID is the same for all attempts with the same events, from whichever node.
func messageID(events []event) string {
	sum := sha256.New()
	for _, e := range events {
		fmt.Fprintln(sum, e.ID, e.stage)
	}
	if len(events) == 0 {
		fmt.Fprint(sum, rand.Text())
	}
	return fmt.Sprintf("msg_%.16x", sum.Sum(nil))
}

// json returns a message in the shape that Standard Webhooks recommends.
func (s source) json(events []event, now time.Time) []byte {
	kind := "test"
	alerts := []jsonAlert{}
	for _, e := range events {
		kind = "alerts"
		a := jsonAlert{
			ID: e.ID, Status: e.status(), Key: e.Key, Severity: e.severity(), Summary: e.summary(), Advice: e.advice(), URL: s.link(e.Key),
			StartedAt: e.Began.Truncate(time.Second),
		}
		if e.stage == ended {
			a.EndedAt = e.Ended.Truncate(time.Second)
			a.Lapse = e.Lapse
		}
		alerts = append(alerts, a)
	}
	return encode(map[string]any{
		"type": kind, "timestamp": now.UTC().Format(time.RFC3339), "data": map[string]any{"cluster": s.cluster, "sender": s.node, "alerts": alerts},
	})
}

func encode(message map[string]any) []byte {
	body, _ := json.Marshal(message) // It has only strings, and times that have come from a clock or from JSON.
	return body
}

const (
	// slackLines is how many incidents with the same problem are named, and slackRunes the length of each text.
	slackLines = 5
	slackRunes = 300
)

// slack returns a message that has a paragraph for each problem that has begun or ended.
func (s source) slack(events []event) []byte {
	type heading struct {
		problem Problem
		stage   stage
		lapse   lapse
	}
	var order []heading
	groups := map[heading][]event{}
	for _, e := range events {
		h := heading{problem: e.Problem, stage: e.stage}
		if e.stage == ended {
			h.lapse = e.Lapse
		}
		if groups[h] == nil {
			order = append(order, h)
		}
		groups[h] = append(groups[h], e)
	}
	var b strings.Builder
	place := literal(cmp.Or(s.cluster, s.node, "switchyard"))
	for _, h := range order {
		s.writeParagraph(&b, place, groups[h])
	}
	if len(events) == 0 {
		fmt.Fprintf(&b, "This is a test of the alerts of Switchyard %s.%s", place, slackLink(s.link(Key{})))
	}
	return encode(map[string]any{"text": strings.TrimSpace(b.String()), "parse": "none", "link_names": false, "unfurl_links": false, "unfurl_media": false})
}

func (e event) slackTitle() string {
	switch {
	case e.stage == begun && e.Critical:
		return ":red_circle: *Critical*"
	case e.stage == begun:
		return ":warning: *Warning*"
	case e.Lapse == ignored:
		return ":no_bell: *Ignored from now on*"
	case e.Lapse == nodeGone:
		return ":no_bell: *Closed, since the node is gone*"
	}
	return ":white_check_mark: *Resolved*"
}

func (s source) writeParagraph(b *strings.Builder, place string, events []event) {
	first := events[0]
	fmt.Fprintf(b, "%s in %s: %s\n", first.slackTitle(), place, literal(string(first.Problem)))
	for _, e := range events[:min(len(events), slackLines)] {
		b.WriteString("• " + literal(e.summary()))
		if e.stage == ended {
			b.WriteString(" lasted " + text.Age(max(e.Ended.Sub(e.Began), 0)))
		}
		b.WriteString(slackLink(s.link(e.Key)) + "\n")
	}
	if more := len(events) - slackLines; more > 0 {
		fmt.Fprintf(b, "• and %s more\n", text.Count(more))
	}
	if first.stage == begun && first.advice() != "" {
		b.WriteString("→ " + literal(first.advice()) + "\n")
	}
	b.WriteString("\n")
}

var (
	slackEscapes = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;")
	// Other chats that take Slack's format find mentions and links in plain text. A space of no width hides them.
	defused = strings.NewReplacer("`", "'", "@", "@\u200b", "://", ":\u200b//")
)

// literal returns text as code on one line, in which nothing is markup, a mention or a link.
func literal(s string) string {
	runes := []rune(s)
	if len(runes) > slackRunes {
		runes = append(runes[:slackRunes], '…')
	}
	for i, r := range runes {
		if !unicode.IsPrint(r) {
			runes[i] = ' '
		}
	}
	return "`" + slackEscapes.Replace(defused.Replace(string(runes))) + "`"
}

func slackLink(address string) string {
	if address == "" {
		return ""
	}
	return " <" + slackEscapes.Replace(address) + "|Open the console>"
}
