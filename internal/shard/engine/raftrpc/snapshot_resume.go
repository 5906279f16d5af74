package raftrpc

import (
	"context"
	"io"

	"github.com/hashicorp/raft"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// Resumer is a Host that can resume an interrupted snapshot.
type Resumer interface {
	// ResumesSnapshots reports whether the feature level allows it.
	ResumesSnapshots() bool
	// KeptTables returns the names of the tables of an origin that this member has received and kept.
	KeptTables(origin string) []string
}

// Resumable is a snapshot that can be sent without the tables that its receiver has.
type Resumable interface {
	// Origin identifies the store that wrote its tables. Tables with the same origin and name are equal.
	Origin() string
	// Omit leaves tables out, and returns the new size of the stream. It must come before the first read.
	Omit(tables []string) (size int64, err error)
	// Sent takes the outcome of an attempt to send it. final says that there is nothing to resume.
	Sent(final bool)
}

// omitKept leaves out of a snapshot of a size what a member has kept, and returns the size of the rest.
func (t *Transport) omitKept(ctx context.Context, c v1.RaftServiceClient, id raft.ServerID, data io.Reader, size int64) (int64, error) {
	host, resumes := t.attached().(Resumer)
	snapshot, resumable := data.(Resumable)
	if !resumes || !resumable || !host.ResumesSnapshots() {
		return size, nil
	}
	kept, err := c.ListKeptTables(ctx, &v1.ListKeptTablesRequest{Sender: t.sender(id), Origin: snapshot.Origin()})
	if err != nil {
		return 0, err
	}
	return snapshot.Omit(kept.GetNames())
}

func (s *server) ListKeptTables(_ context.Context, req *v1.ListKeptTablesRequest) (*v1.ListKeptTablesResponse, error) {
	h, err := s.check(req.GetSender())
	if err != nil {
		return nil, err
	}
	resp := &v1.ListKeptTablesResponse{}
	if host, ok := h.(Resumer); ok {
		resp.Names = host.KeptTables(req.GetOrigin())
	}
	return resp, nil
}
