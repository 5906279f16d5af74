//go:build linux

package main

import (
	"fmt"
	"strings"

	"github.com/switchyard-dev/switchyard/internal/test/history"
)

// httpSuffix ends the name of a client that uses HTTP, so that the history tells the transport of each call.
const httpSuffix = " over HTTP"

// useHTTP moves a new client of the load to HTTP, the only transport of the Python and TypeScript SDKs.
func (l *load) useHTTP(c *client) {
	c.overHTTP = true
	for i, n := range l.nodes {
		c.nodes[i].Name += httpSuffix
		c.nodes[i].UseHTTP(l.transport, n.addr, n.conn)
	}
}

// checkHTTP returns an error unless tasks were added, delivered and completed over HTTP. Otherwise the clients that use gRPC could
// hide that the others get nothing done.
func checkHTTP(records []history.Record) error {
	succeeded := map[history.Op]int{}
	for _, r := range records {
		if r.Outcome == history.OK && strings.HasSuffix(r.Client, httpSuffix) {
			succeeded[r.Op]++
		}
	}
	adds, deliveries, completions := succeeded[history.Add], succeeded[history.Deliver], succeeded[history.Complete]
	if min(adds, deliveries, completions) == 0 {
		return fmt.Errorf("over HTTP, %d tasks were added, %d delivered and %d completed, which proves little", adds, deliveries, completions)
	}
	return nil
}
