package journal

import (
	"fmt"

	"github.com/switchyard-dev/switchyard/api"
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
	case entries+int64(moreEntries) > api.MaxJournalEntries && moreEntries > 1:
		return fmt.Sprintf("it has %d children, but a task can have at most %d steps, signals and children, and this one has %d so far; "+
			"gather fewer, and continue with a fresh journal for the rest", moreEntries-1, api.MaxJournalEntries, entries)
	case entries+int64(moreEntries) > api.MaxJournalEntries:
		return fmt.Sprintf("a task can have at most %d steps, signals and children; continue with a fresh journal before that", api.MaxJournalEntries)
	case bytes+int64(moreBytes) > api.MaxJournalBytes:
		// Each value is within its own limit, and so may well be too small to be offloaded.
		return fmt.Sprintf("the journal is full: the steps, signals and children of a task can have at most %d bytes together, and its %d have %d, "+
			"so a value of %d bytes does not fit; return references instead of large values, offload values from a smaller size on, "+
			"or continue with a fresh journal", api.MaxJournalBytes, entries, bytes, moreBytes)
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
