package text

// Unreadable adds up the payloads that a search or a change could not read, and tells people in the same words everywhere.
type Unreadable struct {
	N int64
	// Uncounted says that an answer had no count, so N means nothing.
	Uncounted bool
}

// Add takes the count of an answer to a request that looks into payloads. It is nil if the server has not counted.
func (u *Unreadable) Add(n *int64) {
	if n == nil {
		u.Uncounted = true
		return
	}
	u.N += *n
}

// Sentence returns "" if all payloads were read.
func (u Unreadable) Sentence() string {
	switch {
	case u.Uncounted:
		return "Could not read encrypted or offloaded values, if there are any. " +
			"Until the server is fully upgraded, they are not counted, and older nodes can match them by chance."
	case u.N == 0:
		return ""
	case u.N == 1:
		return "Could not read 1 encrypted, offloaded or unrestored value, so its task was left out."
	}
	return "Could not read " + Count(u.N) + " encrypted, offloaded or unrestored values, so their tasks were left out."
}
