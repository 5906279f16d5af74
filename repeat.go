package switchyard

import (
	"time"

	"github.com/switchyard-dev/switchyard/internal/client/errclass"
)

const (
	// fullDiskTries is how often an add is tried while the disks are full. Another member with space may take
	// over within a second. Anything else takes minutes, or somebody who makes room, so the caller has to know.
	fullDiskTries = 7
	// outageLogEvery is how often an outage is logged.
	outageLogEvery = 10 * time.Second
)

// repeats returns whether a call whose given try, counted from 1, ended with err is made again. An outage
// can last, so the log says at once what calls wait for.
func (c *Client) repeats(err error, try int) bool {
	if !errclass.Transient(err) || try >= fullDiskTries && errclass.FullDisk(err) {
		return false
	}
	if errclass.Outage(err) {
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
