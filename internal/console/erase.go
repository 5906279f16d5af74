package console

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access/audit"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// previewTime is how long a post waits for its preview. After that, the page shows the progress and asks again.
const previewTime = 3 * time.Second

// MayErase reports whether the caller may manage all queues of the namespace.
func (r *request) MayErase() bool { return r.May("manage", "") }

func (r *request) needErase() error {
	if r.MayErase() {
		return nil
	}
	err := reason.New(codes.PermissionDenied, reason.AccessDenied, map[string]string{"right": "manage"},
		`erasures need the right "manage" on all queues of the namespace, which the %s %q does not have`, r.Who.Credential, r.Who.Name)
	r.auditRefusal("", err)
	return err
}

// erasePage is the form that selects the tasks. A post fills it in.
func erasePage(r *request) (*view, error) {
	if err := r.needErase(); err != nil {
		return nil, err
	}
	v := page("erase", "Erase tasks", r.eraseInputs())
	v.still = true
	return v, nil
}

// backToErase answers the reload of a page that a post has led to. Its address does not have the selection.
func backToErase(r *request) (*view, error) { return redirect(r.URL("erase")), nil }

// erasePreview is the dry run of a selection, and the question whether to erase it.
type erasePreview struct {
	question
	Selection *eraseSelection
	DryRun    erasure
}

// previewErasure starts the dry run of a form, or goes on waiting for it.
func previewErasure(r *request) (*view, error) {
	form, err := erasePage(r)
	if err != nil {
		return nil, err
	}
	s, err := r.eraseSelection()
	if err != nil {
		return rejected(form, err)
	}
	id := r.Form.Get("preview")
	if id == "" {
		id = newFormID()
		s.req.ErasureId = id
		s.req.DryRun = true
		_, err := r.queues.EraseTasks(r.ctx, s.req)
		if reason.Of(err) == reason.QueueNotFound {
			err = invalid("%s", reason.From(err).Message())
		}
		if err != nil {
			return rejected(form, err)
		}
	}
	return r.previewPage(s, id)
}

// previewPage waits a moment for a dry run, which must be that of the selection.
func (r *request) previewPage(s *eraseSelection, id string) (*view, error) {
	waiting, cancel := context.WithTimeout(r.ctx, previewTime)
	defer cancel()
	for pause := pace.Doubling(5*time.Millisecond, 250*time.Millisecond); ; {
		resp, err := r.queues.GetErasure(r.ctx, &v1.GetErasureRequest{Namespace: r.Namespace, Id: id})
		if err != nil {
			return nil, err
		}
		e := erasure{resp.GetErasure()}
		if !e.GetDryRun() || e.GetDigest() != audit.Digest(s.req) {
			return nil, invalid("the preview is that of another selection; go back and preview this one")
		}
		if e.Ended() || !pause.Sleep(waiting) {
			p := &erasePreview{question: question{Title: "Erase tasks", Type: r.Namespace, Facts: s.Facts, Back: r.URL("erasures")}, Selection: s, DryRun: e}
			return r.pose("erase_preview", &p.question, p), nil
		}
	}
}

func askErase(r *request) (*view, *question, error) {
	if err := r.needErase(); err != nil {
		return nil, nil, err
	}
	s, err := r.eraseSelection()
	if err != nil {
		return nil, nil, err
	}
	if r.Form.Get("preview") == "" {
		return nil, nil, invalid("an erasure needs a preview; go back and ask for one")
	}
	asked, err := r.previewPage(s, r.Form.Get("preview"))
	if err != nil {
		return nil, nil, err
	}
	return asked, &asked.Data.(*erasePreview).question, nil
}

func startErasure(r *request, asked *view) (*view, error) {
	p := asked.Data.(*erasePreview)
	if !p.DryRun.Done() {
		return nil, invalid("nothing was erased, because the preview is not complete")
	}
	req := p.Selection.req
	req.ErasureId = p.ID
	if _, err := r.queues.EraseTasks(r.ctx, req); err != nil {
		return nil, err
	}
	return r.done(r.URL("erasure", "id", p.ID), "The erasure has started. It runs on the server, so you can leave this page."), nil
}
