package console

import (
	"strings"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// erasure is an erasure or a dry run, for templates.
type erasure struct{ *v1.Erasure }

// Running, Cleaning, Stopped, Done and Ended tell its state.
func (e erasure) Running() bool  { return e.GetState() == v1.ErasureState_ERASURE_STATE_RUNNING }
func (e erasure) Cleaning() bool { return e.GetState() == v1.ErasureState_ERASURE_STATE_CLEANING }
func (e erasure) Stopped() bool  { return e.GetState() == v1.ErasureState_ERASURE_STATE_STOPPED }
func (e erasure) Done() bool     { return e.GetState() == v1.ErasureState_ERASURE_STATE_DONE }
func (e erasure) Ended() bool    { return e.GetEndedAt() != nil }

// Status returns its state in a word.
func (e erasure) Status() string {
	return strings.ToLower(strings.TrimPrefix(e.GetState().String(), "ERASURE_STATE_"))
}

type erasureList struct {
	Rows []erasure
	Next string
}

func erasuresPage(r *request) (*view, error) {
	if err := r.needErase(); err != nil {
		return nil, err
	}
	resp, err := r.queues.ListErasures(r.ctx, &v1.ListErasuresRequest{Namespace: r.Namespace, PageToken: r.Query.Get("page")})
	if err != nil {
		return nil, err
	}
	list := &erasureList{Next: resp.GetNextPageToken()}
	for _, e := range resp.GetErasures() {
		list.Rows = append(list.Rows, erasure{e})
	}
	return page("erasures", "Erasures", list), nil
}

type erasureDetails struct {
	erasure
	// Names is a page of its offloaded objects, and Next the token of the following one.
	Names []string
	Next  string
}

func erasurePage(r *request) (*view, error) {
	if err := r.needErase(); err != nil {
		return nil, err
	}
	req := &v1.GetErasureRequest{Namespace: r.Namespace, Id: r.Query.Get("id"), IncludeObjects: true, PageToken: r.Query.Get("page")}
	resp, err := r.queues.GetErasure(r.ctx, req)
	if err != nil {
		return nil, err
	}
	details := &erasureDetails{erasure: erasure{resp.GetErasure()}, Names: resp.GetObjects(), Next: resp.GetNextPageToken()}
	if details.GetDryRun() {
		return page("erasure", "Preview of an erasure", details), nil
	}
	return page("erasure", "Erasure", details), nil
}

// stopErasure asks no question, because whoever stops an erasure is in a hurry.
func stopErasure(r *request) (*view, error) {
	id := r.Query.Get("id")
	resp, err := r.queues.StopErasure(r.ctx, &v1.StopErasureRequest{Namespace: r.Namespace, Id: id})
	if err != nil {
		return nil, err
	}
	back := r.URL("erasure", "id", id)
	if e := (erasure{resp.GetErasure()}); e.Ended() && !e.Stopped() {
		return r.done(back, "The erasure had already ended."), nil
	}
	return r.done(back, "Stopping the erasure. What it has erased stays erased."), nil
}
