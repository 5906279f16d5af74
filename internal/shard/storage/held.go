package storage

import (
	"context"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// heldView is a view that stays open until it is released. Its reader may be used by one
// goroutine at a time.
type heldView struct {
	engine.Reader
	release chan struct{}
	ended   chan error
}

// hold opens a view that outlives the call. The engine gives a reader only for the duration of a
// function, so a goroutine stays in that function until the view is released.
func (s *Storage) hold(ctx context.Context) (*heldView, error) {
	h := &heldView{release: make(chan struct{}), ended: make(chan error, 1)}
	opened := make(chan struct{})
	go func() {
		h.ended <- s.eng.LongView(ctx, func(r engine.Reader) error {
			h.Reader = r
			close(opened)
			<-h.release
			return nil
		})
	}()
	select {
	case <-opened:
		return h, nil
	// The engine has refused the view, for example because it is closed.
	case err := <-h.ended:
		return nil, err
	}
}

func (h *heldView) close() {
	if h != nil {
		// The engine counts the view as open until its function has returned. The caller may close
		// the engine next, so it waits for that.
		close(h.release)
		<-h.ended
	}
}
