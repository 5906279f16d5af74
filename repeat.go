package switchyard

import (
	"time"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
)

const (
	// fullDiskTries is how often an add is tried while the disks are full. Another member with space may take
	// over within a second. Anything else takes minutes, or somebody who makes room, so the caller has to know.
	fullDiskTries = 7
	// outageLogEvery is how often an outage is logged.
	outageLogEvery = 10 * time.Second
)

// outage reports whether the servers refuse writes until an operator acts.
func outage(err error) bool {
	r := reason.Of(err)
	return r == reason.NoMajority || r == reason.WritesBlocked
}

// repeats returns whether a call whose given try, counted from 1, ended with err is made again. An outage
// can last, so the log says at once what calls wait for.
func (c *Client) repeats(err error, try int) bool {
	if !transient(err) || try >= fullDiskTries && fullDisk(err) {
		return false
	}
	if outage(err) {
		if c.opts.failOnOutage {
			return false
		}
		now := time.Now().UnixNano()
		if last := c.outageLogged.Load(); now-last > int64(outageLogEvery) && c.outageLogged.CompareAndSwap(last, now) {
			c.opts.logger.Warn("the servers are rejecting writes; retrying calls until their contexts end", "err", err)
		}
	}
	return true
}

// pastTries is what the earlier tries of a call have found out. The last try often says the least,
// because the deadline cuts it short.
type pastTries struct {
	outage error
	unsure bool // one of them may have taken effect
}

func (p *pastTries) note(err error) {
	if outage(err) {
		p.outage = err
	} else if !refusedForNow(err) {
		p.unsure = true
	}
}

// explain returns the error of a call whose last try ended with err.
func (p *pastTries) explain(err error) error {
	switch e := reason.From(err); {
	case outage(err), overQuota(err):
		if p.unsure {
			return reason.Uncertain(err)
		}
	case p.outage != nil && (e.Code() == codes.DeadlineExceeded || e.Code() == codes.Unavailable):
		return reason.New(e.Code(), e.Reason(), e.Meta(), "%v; the last try: %s", reason.From(p.outage), e.Message())
	}
	return err
}
