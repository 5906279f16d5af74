package raftrpc

import "time"

// handOverLife is how long after a master's request an election counts as its result.
const handOverLife = 10 * time.Second

// TakeHandOver reports whether a master has just asked this member to take over. It says so only once for each request.
func (t *Transport) TakeHandOver() bool {
	at := t.askedAt.Swap(nil)
	return at != nil && time.Since(*at) < handOverLife
}
