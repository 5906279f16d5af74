package rows

import "strings"

// What feature.Sixth adds to the rows of a journal. Zero values are not stored, so they suit every level.

// Call is what an entry keeps of the handler's call, beside its outcome.
type Call struct {
	FormerName string
	// Rivals has the names of the steps that a wait races, one in each line.
	Rivals string
	// Contested says that another step had ended while this wait was open.
	Contested bool
	// Recorded counts the children of a gather whose last part has yet to come.
	Recorded int32
}

func (c *Call) Fields() []any { return []any{&c.FormerName, &c.Rivals, &c.Contested, &c.Recorded} }

// Call returns that part of an entry.
func (s *Step) Call() Call { return recordIn[Call](s.Extensions, stepTagCall) }

// SetCall changes it.
func (s *Step) SetCall(c Call) { s.Extensions = withRecord(s.Extensions, stepTagCall, c) }

// Marks are numbers of entries that the head of a journal points to, or 0.
type Marks struct {
	// Overtaken was the last entry when a step last ended beside open waits.
	Overtaken uint64
	// Finish is the StepFinish after which the task takes no messages.
	Finish uint64
}

func (m *Marks) Fields() []any { return []any{&m.Overtaken, &m.Finish} }

// Marks returns that part of the head.
func (j *Journal) Marks() Marks { return recordIn[Marks](j.Extensions, journalTagMarks) }

// SetMarks changes it.
func (j *Journal) SetMarks(m Marks) { j.Extensions = withRecord(j.Extensions, journalTagMarks, m) }

// Warnings returns those about the run, the oldest first.
func (j *Journal) Warnings() []string {
	lines, _ := j.Extensions.Get(journalTagWarnings)
	return SplitLines(string(lines))
}

// SetWarnings changes them. None may have a line break.
func (j *Journal) SetWarnings(all []string) {
	j.Extensions = j.Extensions.With(journalTagWarnings, append([]byte(nil), strings.Join(all, "\n")...))
}

// SplitLines returns the parts of a field that has one in each line.
func SplitLines(text string) []string {
	if text == "" {
		return nil
	}
	return strings.Split(text, "\n")
}

// withRecord removes the extension if record is zero.
func withRecord[T comparable, P recordPointer[T]](e Extensions, tag Tag, record T) Extensions {
	var zero T
	if record == zero {
		return withList[T, P](e, tag, nil)
	}
	return withList[T, P](e, tag, []T{record})
}
