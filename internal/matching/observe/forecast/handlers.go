package forecast

import (
	"github.com/switchyard-dev/switchyard/internal/diagnose/finding"
)

// Handler is the failure handler for which a redriven task waits. It is zero if the caller may not see it.
type Handler struct {
	Parent
	Dead bool
	// Scene is nil unless the handler waits or runs, and was surveyed.
	Scene *Scene
}

// handlerEnd returns when a failure handler ends.
func (w *world) handlerEnd(h *Handler) Estimate {
	switch {
	case h.Dead:
		return Estimate{Never: Dependency}
	case h.Scene == nil:
		return unknown
	}
	end := w.endOf(h.Scene)
	if end.Never != NoCause {
		return Estimate{Never: Dependency}
	}
	return end
}

// explainHandler fills in the reason of a task that waits for its failure handler, and reports whether it does.
func (sc *Scene) explainHandler(r *Reason) bool {
	if sc.Wait == nil || sc.Wait.Handler == nil {
		return false
	}
	h := sc.Wait.Handler
	sc.name(r, finding.Finding{Cause: finding.AwaitsHandler}, h.Parent)
	switch {
	case h.Dead:
		r.report(finding.Finding{Cause: finding.Dead, Nested: true})
		r.suggest(h.Queue, finding.Remedy{Action: finding.Redrive, Task: h.ID})
		r.suggest(h.Queue, finding.Remedy{Action: finding.Cancel, Task: h.ID})
	case h.Scene != nil:
		h.Scene.addObstacle(r)
	case h.ID != "":
		r.suggest(h.Queue, finding.Remedy{Action: finding.ShowQueue})
	}
	return true
}
