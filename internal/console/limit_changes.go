package console

import (
	"cmp"
	"net/url"
	"strconv"
	"strings"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	parse "github.com/switchyard-dev/switchyard/internal/base/input"
	"github.com/switchyard-dev/switchyard/internal/console/show"
)

// limitInputs returns the fields for the settings of a limit, which may be nil.
func limitInputs(config *v1.LimitConfig) []input {
	var rates []string
	for _, rate := range config.GetRates() {
		rates = append(rates, rate.GetName()+"="+amountField(rate.GetAmount())+"/"+durationField(rate.GetPer()))
	}
	concurrency, breaker := "", "off"
	if config != nil && config.Concurrency != nil {
		concurrency = strconv.Itoa(int(config.GetConcurrency()))
	}
	if config.GetBreaker() {
		breaker = "on"
	}
	return []input{
		{Name: "rates", Label: "Rates", Value: strings.Join(rates, "\n"), Hint: "One per line, such as requests=1200/m or tokens=600k/m", Lines: 4},
		{Name: "concurrency", Label: "Concurrency", Value: concurrency, Hint: "Running tasks in all of its queues. 0 stops them. Default: any"},
		{Name: "breaker", Label: "Breaker", Value: breaker, Hint: "Sends only probes while task after task fails", Options: []fact{{"off", "Off"}, {"on", "On"}}},
	}
}

// typedLimit returns the settings that a form describes. The server checks the ranges.
func (r *request) typedLimit() (*v1.LimitConfig, error) {
	config := &v1.LimitConfig{Breaker: r.typed("breaker") == "on"}
	for line := range strings.Lines(r.Form.Get("rates")) {
		if strings.TrimSpace(line) == "" {
			continue
		}
		rate, err := parseLimitRate(strings.TrimSpace(line))
		if err != nil {
			return nil, err
		}
		config.Rates = append(config.Rates, rate)
	}
	if typed := r.typed("concurrency"); typed != "" {
		n, err := parse.Int[int32](typed)
		if err != nil {
			return nil, invalid("the concurrency %v", err)
		}
		config.Concurrency = &n
	}
	return config, nil
}

// parseAmount reads a number that may end in k, M or G, as on the command line.
func parseAmount(text string) (float64, error) {
	text = strings.TrimSpace(text)
	for suffix, exponent := range map[string]string{"k": "e3", "K": "e3", "M": "e6", "G": "e9"} {
		if digits, ok := strings.CutSuffix(text, suffix); ok {
			return parse.Number(digits + exponent)
		}
	}
	return parse.Number(text)
}

func parseLimitRate(line string) (*v1.LimitRate, error) {
	name, rest, _ := strings.Cut(line, "=")
	count, per, _ := strings.Cut(rest, "/")
	per = strings.TrimSpace(per)
	if !strings.ContainsAny(per, "0123456789") {
		per = "1" + per
	}
	amount, amountErr := parseAmount(count)
	period, periodErr := parse.Duration(per)
	if amountErr != nil || periodErr != nil || !strings.Contains(rest, "/") {
		return nil, invalid("%.80q is not a rate such as tokens=600k/m", line)
	}
	return &v1.LimitRate{Name: strings.TrimSpace(name), Amount: amount, Per: durationpb.New(period)}, nil
}

func (r *request) putLimit(name, verb string) (*view, error) {
	config, err := r.typedLimit()
	if err != nil {
		return nil, err
	}
	put, err := r.queues.PutLimit(r.ctx, &v1.PutLimitRequest{Namespace: r.Namespace, Name: name, Config: config})
	if err != nil {
		return nil, err
	}
	return r.done(r.URL("limit", "name", name), "%s %s.%s", verb, name, warningsOf(put)), nil
}

func askNewLimit(r *request) (*entry, error) {
	return &entry{
		question: question{
			Title: "New limit", Button: "Create the limit", Back: r.URL("limits"),
			Text: "It needs a rate, a concurrency or a breaker. It applies to the queues that name it in their settings.",
		},
		Inputs: append([]input{{Name: "name", Label: "Name", Value: r.Query.Get("name"), Required: true, Wide: true}}, limitInputs(nil)...),
	}, r.needLimits("manage")
}

func createLimit(r *request, _ *entry) (*view, error) {
	// The call would replace a limit of this name.
	name := r.typed("name")
	_, err := r.queues.GetLimit(r.ctx, &v1.GetLimitRequest{Namespace: r.Namespace, Name: name})
	if reason.Of(err) != reason.LimitNotFound {
		return nil, cmp.Or(err, invalid("there already is a limit with this name"))
	}
	return r.putLimit(name, "Created")
}

// limitSummary returns all settings in one line, by which a form knows whether somebody else has changed them.
func limitSummary(config *v1.LimitConfig) string {
	var parts []string
	for _, in := range limitInputs(config) {
		parts = append(parts, strings.ToLower(in.Label)+" "+cmp.Or(strings.ReplaceAll(in.Value, "\n", " and "), "none"))
	}
	return strings.Join(parts, ", ")
}

func askEditLimit(r *request) (*entry, error) {
	l, err := r.limitOfURL("manage")
	if err != nil {
		return nil, err
	}
	now := limitSummary(l.GetConfig())
	return &entry{
		question: question{
			Title: "Change " + l.GetName(), Button: "Save the limit", Back: r.URL("limit", "name", l.GetName()), Seen: now,
			Text: "Changes take effect immediately. A program or a file that declares this limit will overwrite them.",
		},
		Inputs: limitInputs(l.GetConfig()),
		// The form remembers what it has shown at first, also when it comes back with an error.
		Hidden: url.Values{"was": {cmp.Or(r.Form.Get("was"), now)}},
	}, nil
}

func editLimit(r *request, e *entry) (*view, error) {
	if e.Hidden.Get("was") != e.Seen {
		e.Hidden.Set("was", e.Seen)
		return nil, conflict([]string{"it now has " + e.Seen})
	}
	return r.putLimit(r.Query.Get("name"), "Saved")
}

func askResumeLimit(r *request) (*question, error) {
	l, err := r.limitOfURL("manage")
	return &question{
		Title: "Resume " + l.GetName() + "?", Button: "Resume the limit", Back: r.URL("limit", "name", l.GetName()),
		Text: "This ends its hold, and lets its breaker pass tasks again. If the provider still fails, they use up attempts.",
	}, err
}

func resumeLimit(r *request) (*view, error) {
	name := r.Query.Get("name")
	resp, err := r.queues.ResumeLimit(r.ctx, &v1.ResumeLimitRequest{Namespace: r.Namespace, Name: name})
	if err != nil {
		return nil, err
	}
	if !resp.GetResumed() {
		return r.done(r.URL("limit", "name", name), "%s was neither held nor stopped.", name), nil
	}
	return r.done(r.URL("limit", "name", name), "Resumed %s.", name), nil
}

func askDeleteLimit(r *request) (*question, error) {
	l, err := r.limitOfURL("manage")
	q := &question{
		Title: "Delete " + l.GetName() + "?", Button: "Delete the limit", Back: r.URL("limit", "name", l.GetName()),
		Text: "No queue uses it. This cannot be undone.", Type: l.GetName(), Grave: true,
	}
	if n := len(l.GetQueues()); n > 0 {
		q.Text = "It is used by " + show.Plural(int64(n), "queue") + ". Without it, they deliver nothing until it exists again, or they no longer name it."
		q.Choices = []fact{{"force", "Delete it although queues use it"}}
	}
	return q, err
}

func deleteLimit(r *request) (*view, error) {
	name := r.Query.Get("name")
	_, err := r.queues.DeleteLimit(r.ctx, &v1.DeleteLimitRequest{Namespace: r.Namespace, Name: name, Force: r.Form.Has("force")})
	if err != nil {
		return nil, err
	}
	return r.done(r.URL("limits"), "Deleted %s.", name), nil
}
