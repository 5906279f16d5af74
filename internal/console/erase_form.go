package console

import (
	"net/url"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/console/taskquery"
)

// The selection of an erasure says whom it is about. So it travels only in the bodies of posts, and never in a URL or a notice.

// eraseField is a field of the form that selects the tasks to erase.
type eraseField struct {
	input
	// condition is its name in a taskquery.Query.
	condition string
	// rare fields are shown only if a search has filled them in.
	rare bool
}

// eraseFields must not have one named "queue" or "id". The audit log would record the first, and the second names a form.
var eraseFields = []eraseField{
	{condition: "fairness-key", input: input{Name: "fairness-key", Label: "Fairness key"}},
	{condition: "key", input: input{Name: "key", Label: "Key"}},
	{condition: "header", input: input{Name: "headers", Label: "Headers", Hint: "NAME=VALUE, one on each line", Lines: 2}},
	{condition: "id", input: input{Name: "ids", Label: "Task IDs", Hint: "One on each line", Lines: 2}},
	{condition: "queue", input: input{Name: "queues", Label: "Queues", Hint: "One on each line; empty for all", Lines: 2}},
	{condition: "kind", input: input{Name: "kinds", Label: "Kinds", Hint: "One on each line", Lines: 2}},
	{condition: "added-before", input: input{Name: "added-before", Label: "Added before", Hint: "A time, or an age such as 30d"}},
	{condition: "added-after", input: input{Name: "added-after", Label: "Added after", Hint: "A time, or an age such as 2h"}},
	{condition: "payload", input: input{Name: "payload", Label: "Payload has", Hint: "Never matches an encrypted or offloaded one"}},
	{condition: "state", input: input{Name: "states", Label: "States", Hint: "Separated by commas; empty for all, ended ones too"}},
	{condition: "error", input: input{Name: "error", Label: "Last error has"}, rare: true},
	{condition: "error-group", input: input{Name: "error-group", Label: "Error group"}, rare: true},
	{condition: "step", input: input{Name: "step", Label: "At step"}, rare: true},
	{condition: "children", input: input{Name: "children", Label: "Children"}, rare: true},
	{condition: "min-attempts", input: input{Name: "min-attempts", Label: "Attempts, at least"}, rare: true},
	{condition: "max-attempts", input: input{Name: "max-attempts", Label: "Attempts, at most"}, rare: true},
}

// EraseFields returns a search as the fields of the form. It returns nil if the form cannot hold all of it, since the rest would select more.
func (*request) EraseFields(q taskquery.Query) url.Values {
	fields := url.Values{}
	for _, c := range q {
		i := slices.IndexFunc(eraseFields, func(f eraseField) bool { return f.condition == c.Name })
		if i < 0 || strings.ContainsAny(c.Value, "\r\n\x00") {
			return nil
		}
		fields.Add(eraseFields[i].Name, c.Value)
	}
	return fields
}

// posted returns what a form has sent for the field, as its text.
func (f eraseField) posted(form url.Values) string {
	if f.Lines > 0 {
		return strings.Join(form[f.Name], "\n")
	}
	return strings.Join(form[f.Name], ",")
}

// eraseInputs returns the fields with what was posted.
func (r *request) eraseInputs() (inputs []input) {
	for _, f := range eraseFields {
		f.Value = f.posted(r.Form)
		if !f.rare || f.Value != "" {
			inputs = append(inputs, f.input)
		}
	}
	return inputs
}

// eraseSelection is what a posted form selects.
type eraseSelection struct {
	req *v1.EraseTasksRequest
	// Fields lead to the same selection later, because they have times in place of ages. Facts show them.
	Fields url.Values
	Facts  []fact
}

func (r *request) eraseSelection() (*eraseSelection, error) {
	s := &eraseSelection{req: &v1.EraseTasksRequest{Namespace: r.Namespace}, Fields: url.Values{}}
	var query taskquery.Query
	for _, f := range eraseFields {
		values, err := r.eraseValues(f)
		if err != nil {
			return nil, err
		}
		if len(values) == 0 {
			continue
		}
		s.Fields[f.Name] = values
		s.Facts = append(s.Facts, fact{f.Label, strings.Join(values, ", ")})
		for _, value := range values {
			query = append(query, taskquery.Condition{Name: f.condition, Value: value})
		}
	}
	var err error
	if s.req.Filter, err = query.Filter(); err != nil {
		return nil, invalid("%v", err)
	}
	s.req.Ids = s.Fields["ids"]
	s.req.Queues = s.Fields["queues"]
	if proto.Size(s.req.Filter) == 0 && len(s.req.Ids) == 0 {
		return nil, invalid("fill in at least one field besides the queues")
	}
	if len(s.req.Queues) == 0 {
		s.Facts = append(s.Facts, fact{"Queues", "all"})
	}
	if len(s.req.Filter.States) == 0 {
		s.Facts = append(s.Facts, fact{"States", "all, ended ones too"})
	}
	return s, nil
}

// eraseValues returns the values of a field. Spaces can be part of a key, so they stay.
func (r *request) eraseValues(f eraseField) (values []string, _ error) {
	text := f.posted(r.Form)
	switch {
	case text == "":
		return nil, nil
	case strings.TrimSpace(text) == "":
		return nil, invalid("the field %q has only spaces; empty it, or fill it in", f.Label)
	case f.condition == "added-before" || f.condition == "added-after":
		phrase := map[string]string{"added-before": "older than ", "added-after": "newer than "}[f.condition]
		c, _ := taskquery.Read(phrase+text, r.Now)
		return []string{c.Value}, nil
	case f.condition == "state":
		return []string{strings.ReplaceAll(text, " ", "")}, nil
	case f.condition == "id" || f.condition == "queue":
		return strings.Fields(text), nil
	case f.Lines > 0:
		return strings.FieldsFunc(text, func(c rune) bool { return c == '\r' || c == '\n' }), nil
	}
	return []string{text}, nil
}
