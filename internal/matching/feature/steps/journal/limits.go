package journal

import (
	"fmt"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
)

// nearPercent is the share of a limit from which a journal warns.
const nearPercent = 75

// usage leaves out unread messages, which have limits of their own. Otherwise a sender could make the task's next step fail.
func (r *Run) usage() (entries, bytes int64) {
	return r.head.Entries - int64(len(r.unread)), r.head.Bytes - r.unreadBytes()
}

// full says why there is no room for more entries and bytes, or returns "".
func (r *Run) full(moreEntries, moreBytes int) string {
	switch entries, bytes := r.usage(); {
	case entries+int64(moreEntries) > api.MaxJournalEntries:
		return fmt.Sprintf("a task can have at most %d steps, signals and children; continue with a fresh journal before that", api.MaxJournalEntries)
	case bytes+int64(moreBytes) > api.MaxJournalBytes:
		return fmt.Sprintf("the steps, signals and children of a task can have at most %d bytes; "+envelope.OffloadAdvice, api.MaxJournalBytes)
	}
	return ""
}

// warning returns nil unless the journal is near a limit.
func (r *Run) warning() *string {
	const format = "the journal has %d of at most %d %s, beyond which the task dies; continue with a fresh journal"
	switch entries, bytes := r.usage(); {
	case entries >= api.MaxJournalEntries*nearPercent/100:
		return new(fmt.Sprintf(format, entries, api.MaxJournalEntries, "steps, signals and children"))
	case bytes >= api.MaxJournalBytes*nearPercent/100:
		return new(fmt.Sprintf(format, bytes, api.MaxJournalBytes, "bytes"))
	}
	return nil
}

// newWarning returns the warning only once for each journal.
func (r *Run) newWarning() *string {
	if r.state.Warned {
		return nil
	}
	warning := r.warning()
	r.state.Warned = warning != nil
	return warning
}
