package raftengine

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftrpc"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// A member that stops because it holds committed entries which its master lacked is soon gone, and its data may be the only
// copy of acknowledged tasks. So it tells the others, and all of them say so until the matter is settled: when the member is
// filled anew or removed, its identity leaves the group. They keep it in meta.json, because they may be restarted before.

// reportTimeout bounds how long a member that stops tries to tell the others. It must be below markTimeout.
const reportTimeout = 2 * time.Second

func (m *meta) holdsForgotten(identity string) bool {
	return m.Forgotten != "" && slices.Contains(strings.Split(m.Forgotten, "\n"), identity)
}

func (e *Engine) Forgot(identity string) error {
	if e.meta.Load().holdsForgotten(identity) {
		// Reports are retried, and a repeat must neither rewrite the file nor log the error again.
		return nil
	}
	members := e.servers()
	err := e.updateMeta(func(m *meta) {
		list := []string{identity}
		for _, s := range members { // those that have left are settled
			if id := string(s.ID); id != identity && m.holdsForgotten(id) {
				list = append(list, id)
			}
		}
		m.Forgotten = strings.Join(list, "\n")
	})
	if err != nil {
		return err
	}
	if identity != e.Identity() {
		e.opts.Logger.Error("a member has stopped, because it holds committed log entries that its master lacked: acknowledged tasks may exist nowhere else; keep its data, "+
			"and see \"Data that nobody may use\" in docs/recovery.md", "member", raftrpc.NameOf(identity))
	}
	return nil
}

// reportForgotten tells the other members that this one holds committed entries, and returns when all of them know it, or
// when it has taken too long.
func (e *Engine) reportForgotten() {
	m := e.meta.Load()
	ctx, cancel := context.WithTimeout(context.Background(), reportTimeout)
	defer cancel()
	var telling sync.WaitGroup
	var told atomic.Int32
	// Each member has its own goroutine, so that one that is down cannot use up the deadline of the others.
	for name, address := range e.others() {
		telling.Go(func() {
			for ctx.Err() == nil {
				if e.opts.Transport.ReportForgotten(name, address, m.MemberID, m.Group) == nil {
					told.Add(1)
					return
				}
				pace.Sleep(ctx, askPause)
			}
		})
	}
	telling.Wait()
	if told.Load() == 0 {
		e.opts.Logger.Warn("could not notify any other member that this one holds committed log entries they lack; will retry on restart")
	}
}
