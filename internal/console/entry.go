package console

import (
	"net/url"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/internal/console/show"
	"github.com/switchyard-dev/switchyard/internal/console/taskquery"
)

// entry is a question that has fields to fill in.
type entry struct {
	question
	Inputs []input
	// Hidden has what was decided when the question was asked, such as the tasks that it is about.
	Hidden url.Values
	// Instead leads to another change of the same thing. It may be nil.
	Instead *link
}

// input is a field of an entry. It is a line of text, unless it has Lines, Options or Boxes.
type input struct {
	Name, Label, Value, Hint string
	Required, Wide           bool
	Lines                    int
	// The Name of an option or a box is what the form sends, and its Value the label.
	Options, Boxes []fact
}

// shown returns the text that the field has in a browser.
func (in input) shown() string {
	if in.Lines == 0 {
		return show.Plain(in.Value)
	}
	return in.Value
}

// entered is like confirmed for an entry. do gets the entry that was asked.
func entered(tab string, ask func(*request) (*entry, error), do func(*request, *entry) (*view, error)) route {
	get := func(r *request) (*view, error) {
		e, err := ask(r)
		if err != nil {
			return nil, err
		}
		// A line may be filled in from the address, which anybody can have written.
		for i, in := range e.Inputs {
			e.Inputs[i].Value = in.shown()
		}
		return r.pose("entry", &e.question, e), nil
	}
	again := func(r *request) (*view, *question, error) {
		asked, err := get(r)
		if err != nil {
			return nil, nil, err
		}
		// If the form comes back, it has what the user has typed. Escapes would become a part of it.
		e := asked.Data.(*entry)
		for i, in := range e.Inputs {
			e.Inputs[i].Value = r.Form.Get(in.Name)
		}
		return asked, &e.question, nil
	}
	return route{tab: tab, get: get, post: &change{again, func(r *request, asked *view) (*view, error) { return do(r, asked.Data.(*entry)) }}}
}

// typed returns a field of the form without the spaces around it.
func (r *request) typed(name string) string { return strings.TrimSpace(r.Form.Get(name)) }

// typedDuration returns a field as a duration, or nil if it is empty.
func (r *request) typedDuration(name string) (*durationpb.Duration, error) {
	if r.typed(name) == "" {
		return nil, nil
	}
	d, ok := taskquery.ParseDuration(r.typed(name))
	if !ok {
		return nil, invalid("%.40q is not a duration, such as 90s, 2h or 30 days", r.typed(name))
	}
	return durationpb.New(d), nil
}

// typedPriority returns the field of priorityInput, or 0 for the default.
func (r *request) typedPriority() int32 {
	n, _ := strconv.ParseInt(r.Form.Get("priority"), 10, 32)
	return int32(n)
}

func priorityInput(priority int32) input {
	return input{Name: "priority", Label: "Priority", Value: strconv.Itoa(int(priority)),
		Options: []fact{{"1", "1, first"}, {"2", "2"}, {"3", "3, the default"}, {"4", "4"}, {"5", "5, last"}}}
}

// seldom lets the refreshes of an open page repeat an expensive call only every few seconds.
func (r *request) seldom() maxAge {
	if r.live {
		return maxAge{age: max(5*time.Second, 3*r.console.streams.pause())}
	}
	return maxAge{}
}
