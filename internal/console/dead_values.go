package console

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// valueTable has the most frequent values of a placeholder.
type valueTable struct {
	Name string
	Rows []valueRow
	// Instead replaces the rows if no value is frequent.
	Instead string
}

type valueRow struct {
	Value string
	// See is the address of the tasks with this value. The row of the others has none.
	See   string
	Tasks int64
	// Width is the share in percent, with a visible minimum.
	Width string
}

// values returns the tables for the first placeholders, or else one of the kinds. see returns the address of the group's
// tasks that meet a further condition.
func (g *errorRow) values(see func(name, value string) string) (tables []valueTable) {
	varied := g.GetVaried()
	if len(varied) == 0 {
		varied = []*v1.ErrorGroup_Values{g.GetKinds()}
	}
	for i, v := range varied[:min(len(varied), 2)] {
		t, rest := valueTable{Name: strings.TrimSuffix(sentence(v.GetType()), ".")}, g.Tasks
		if top := v.GetTop(); g.Tasks > shownValues && (len(top) == 0 || top[0].GetTasks() <= 1) {
			t.Instead = scattered(top)
			tables = append(tables, t)
			continue
		}
		add := func(value, address string, tasks int64) {
			t.Rows = append(t.Rows, valueRow{value, address, tasks, fmt.Sprintf("%.1f", max(100*float64(tasks)/float64(g.Tasks), 1))})
			rest -= tasks
		}
		for _, c := range v.GetTop()[:min(len(v.GetTop()), shownValues)] {
			address := see("kind", c.GetValue())
			if len(g.GetVaried()) > 0 {
				address = see("error", g.textWith(i, c.GetValue()))
			}
			add(c.GetValue(), address, c.GetTasks())
		}
		if rest > 0 {
			add("others", "", rest)
		}
		tables = append(tables, t)
	}
	return tables
}

// textWith returns what an error contains if it has this value in the place of a placeholder. That includes a character
// on either side, so that a search for 5 does not find 503.
func (g *errorRow) textWith(placeholder int, value string) string {
	if start, shortened := strings.CutSuffix(value, "…"); shortened {
		return start
	}
	pieces := g.Pieces()
	for i, p := range pieces {
		if !p.Marked {
			continue
		}
		if placeholder--; placeholder >= 0 {
			continue
		}
		if i > 0 && !pieces[i-1].Marked {
			_, n := utf8.DecodeLastRuneInString(pieces[i-1].Text)
			value = g.verbatim(pieces[i-1].Text[len(pieces[i-1].Text)-n:]) + value
		}
		if i+1 < len(pieces) && !pieces[i+1].Marked {
			_, n := utf8.DecodeRuneInString(pieces[i+1].Text)
			value += g.verbatim(pieces[i+1].Text[:n])
		}
		break
	}
	return value
}

// verbatim returns a character of the group's text, or "" if it may stand for another one: any white space is a space there.
func (g *errorRow) verbatim(char string) string {
	if char == " " && strings.ContainsFunc(strings.TrimSpace(g.GetSample().GetError()), func(r rune) bool { return r != ' ' && !unicode.IsPrint(r) }) {
		return ""
	}
	return char
}

// scattered describes a placeholder without a frequent value.
func scattered(top []*v1.ErrorGroup_Values_Count) string {
	if len(top) == 0 {
		return "No value stands out."
	}
	return "No value stands out. One is " + top[0].GetValue() + "."
}
