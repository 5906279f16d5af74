package cli

import (
	"context"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// Now returns the time to compare those of tasks with: that of the server if it has a test clock, and otherwise this
// machine's. The first call asks the server, so call it only when the time is needed.
func (a *App) Now() time.Time { return time.Now().Add(a.ClockAhead()) }

// ClockAhead returns how far Now is ahead of this machine's time.
func (a *App) ClockAhead() time.Duration {
	a.askClock.Do(func() {
		server := v1.NewServerServiceClient(perCall{a.Timeout, a.withPublic})
		// The command's own request reports a server that does not answer.
		info, err := server.GetServerInfo(context.Background(), &v1.GetServerInfoRequest{})
		if err == nil && info.GetTestClock() {
			a.clockAhead = time.Until(info.GetNow().AsTime())
		}
	})
	return a.clockAhead
}
