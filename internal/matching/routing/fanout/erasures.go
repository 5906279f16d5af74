package fanout

import (
	"cmp"
	"context"
	"encoding/binary"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/erasurerow"
)

// The calls about erasures. Changes go to the node that drives them, and reads to the store.

// EraseTasks starts an erasure; see QueueService.
func (q *Queues) EraseTasks(ctx context.Context, req *v1.EraseTasksRequest) (*v1.EraseTasksResponse, error) {
	e, err := q.changeErasure(ctx, &v1.ChangeErasureRequest{
		Change: &v1.ChangeErasureRequest_Start{Start: req}, StartedBy: convert.ValidText(access.Viewer(ctx).Name),
	})
	if err != nil {
		return nil, err
	}
	return &v1.EraseTasksResponse{Erasure: e}, nil
}

// StopErasure makes an erasure end early; see QueueService.
func (q *Queues) StopErasure(ctx context.Context, req *v1.StopErasureRequest) (*v1.StopErasureResponse, error) {
	e, err := q.changeErasure(ctx, &v1.ChangeErasureRequest{Change: &v1.ChangeErasureRequest_Stop{Stop: req}})
	if err != nil {
		return nil, err
	}
	return &v1.StopErasureResponse{Erasure: e}, nil
}

func (q *Queues) changeErasure(ctx context.Context, req *v1.ChangeErasureRequest) (e *v1.Erasure, err error) {
	err = q.callOwner(ctx, erasurerow.Home, func(peer v1.MatchingServiceServer) error {
		resp, err := peer.ChangeErasure(ctx, req)
		e = resp.GetErasure()
		return err
	})
	return e, err
}

// GetErasure returns an erasure; see QueueService. Its page token is the number of a page of objects.
func (q *Queues) GetErasure(ctx context.Context, req *v1.GetErasureRequest) (*v1.GetErasureResponse, error) {
	list := "objects of " + req.GetNamespace() + "/" + req.GetId()
	at, err := readPageToken(req.GetPageToken(), list)
	if err != nil {
		return nil, err
	}
	table := erasurerow.Table{Store: q}
	name := erasurerow.Name{Namespace: req.GetNamespace(), ID: req.GetId()}
	stored, err := table.Get(ctx, name)
	if stored == nil {
		return nil, cmp.Or(err, apierr.ErasureNotFound(name.ID))
	}
	e := stored.GetErasure()
	resp := &v1.GetErasureResponse{Erasure: convert.ShowErasure(e)}
	if !req.GetIncludeObjects() || e.GetObjects() == 0 || (e.GetErasedAt() == nil && e.GetState() != v1.ErasureState_ERASURE_STATE_DONE) {
		return resp, nil
	}
	page, _ := binary.Varint(at)
	if resp.Objects, err = table.Objects(ctx, name, page); err != nil {
		return nil, err
	}
	if (page+1)*erasurerow.PageObjects < e.GetObjects() {
		resp.NextPageToken = pageToken(list, binary.AppendVarint(nil, page+1))
	}
	return resp, nil
}

// ListErasures lists those of a namespace; see QueueService. Its page token has the place of the last one that was listed.
func (q *Queues) ListErasures(ctx context.Context, req *v1.ListErasuresRequest) (*v1.ListErasuresResponse, error) {
	list := "erasures of " + req.GetNamespace()
	after, err := readPageToken(req.GetPageToken(), list)
	if err != nil {
		return nil, err
	}
	all, err := erasurerow.Table{Store: q}.List(ctx, req.GetNamespace())
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(e *v1.Erasure) bool { return erasurerow.Place(e) <= string(after) })
	resp := &v1.ListErasuresResponse{}
	for i, size := 0, 0; i < len(all); i++ {
		if i > 0 && (i == int(req.GetPageSize()) || size >= api.PageBytes) {
			resp.NextPageToken = pageToken(list, []byte(erasurerow.Place(all[i-1])))
			break
		}
		resp.Erasures = append(resp.Erasures, convert.ShowErasure(all[i]))
		size += proto.Size(resp.Erasures[i])
	}
	return resp, nil
}
