package raftrpc

import (
	"context"
	"io"
	"math"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

const (
	// chunkBytes is the size of a piece of a snapshot.
	chunkBytes = 256 << 10
	// installTimeout bounds how long a member may take to make its rows those of a
	// snapshot once it has all of it.
	installTimeout = 10 * time.Minute
)

func (t *Transport) InstallSnapshot(id raft.ServerID, address raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) (err error) {
	// Raft may try once more after its term has ended.
	if h := t.attached(); h != nil && !h.Leads(req.Term) {
		return errDeposed
	}
	p, err := t.peer(id, address)
	if err != nil {
		return err
	}
	conn, err := p.dataConn()
	if err != nil {
		return err
	}
	c := v1.NewRaftServiceClient(conn)
	ctx, cancel := context.WithCancel(t.ctx)
	defer cancel()
	watch := newSnapshotWatch(ctx, c, t.opts.AppendTimeout, func() {
		// Raft sends no entries before its next try, so nothing else would replace a dead connection.
		p.renewData(conn)
		cancel()
	})
	defer watch.timer.Stop()
	size, err := t.omitKept(ctx, c, id, data, req.Size)
	if err != nil {
		return err
	}
	stream, err := c.InstallSnapshot(ctx)
	if err != nil {
		return err
	}
	rebuild := t.progress.beginCopy(id, req, size)
	defer func() {
		t.progress.endCopy(rebuild, resp.Success)
		if snapshot, ok := data.(Resumable); ok {
			// A later snapshot may be small enough.
			snapshot.Sent(resp.Success || reason.Of(err) == reason.DiskFull)
		}
	}()
	msg := &v1.InstallSnapshotRequest{
		Sender: t.writer(id), Term: req.Term, LastIndex: req.LastLogIndex, LastTerm: req.LastLogTerm,
		Configuration: req.Configuration, ConfigurationIndex: req.ConfigurationIndex,
		Size: uint64(size), Version: uint32(req.SnapshotVersion),
	}
	err = sendPieces(stream, msg, data, func(bytes int) {
		watch.sent()
		t.progress.copied(rebuild, bytes)
	})
	if err != nil {
		return err
	}
	limit := time.AfterFunc(installTimeout, cancel)
	defer limit.Stop()
	go watch.keepPinging()
	r, err := stream.CloseAndRecv()
	if err != nil {
		return err
	}
	*resp = raft.InstallSnapshotResponse{RPCHeader: header(string(id)), Term: r.GetTerm(), Success: r.GetSuccess()}
	if r.GetSuccess() {
		t.sent.Add(1)
		t.progress.answer(id, req.Term, 0, req.LastLogIndex, r.GetTerm() == req.Term)
	}
	return nil
}

// sendPieces sends msg and then data. If the member ends the stream, it returns nil, since the reason comes with the answer.
func sendPieces(stream v1.RaftService_InstallSnapshotClient, msg *v1.InstallSnapshotRequest, data io.Reader, sent func(bytes int)) error {
	for {
		err := stream.Send(msg)
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		sent(len(msg.Chunk))
		// A sent message may still be in use by an interceptor, so each has a buffer of its own.
		chunk := make([]byte, chunkBytes)
		n, err := io.ReadFull(data, chunk)
		if n == 0 && err == io.EOF {
			return nil
		}
		if err != nil && err != io.EOF && err != io.ErrUnexpectedEOF {
			return err
		}
		msg = &v1.InstallSnapshotRequest{Chunk: chunk[:n]}
	}
}

// InstallSnapshot hands a snapshot to Raft as it comes.
func (s *server) InstallSnapshot(stream v1.RaftService_InstallSnapshotServer) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	h, err := s.follow(first.GetSender(), first.GetTerm())
	if err != nil {
		return err
	}
	if first.GetSize() > math.MaxInt64 || first.GetVersion() > raft.SnapshotVersionMax || first.GetLastIndex() == 0 {
		return reason.New(codes.InvalidArgument, reason.InvalidRequest, nil, "unsupported snapshot version or size")
	}
	if err := checkConfiguration(first.GetConfiguration()); err != nil {
		return reason.New(codes.InvalidArgument, reason.InvalidRequest, nil, "cannot decode the snapshot's member list: %v", err)
	}
	applied, term := h.Applied()
	if first.GetTerm() < term {
		// Raft would read the whole snapshot before it refuses it, and serve nobody meanwhile.
		return stream.SendAndClose(&v1.InstallSnapshotResponse{Term: term})
	}
	if first.GetLastIndex() <= applied {
		// The master lost track of what is here, such as when the answer to the snapshot got lost.
		return stream.SendAndClose(&v1.InstallSnapshotResponse{Term: term, Success: true})
	}
	done, err := h.Installing(stream.Context())
	if err != nil {
		return reason.New(codes.Unavailable, reason.NotReady, nil, "cannot accept a snapshot now: %v", err)
	}
	defer done()
	if err := h.AdmitSnapshot(first.GetSize()); err != nil {
		return refuseForSpace(err)
	}
	from := first.GetSender().GetFrom()
	cmd := &raft.InstallSnapshotRequest{
		RPCHeader: header(from), SnapshotVersion: raft.SnapshotVersion(first.GetVersion()), Term: first.GetTerm(), Leader: []byte(from),
		LastLogIndex: first.GetLastIndex(), LastLogTerm: first.GetLastTerm(),
		Configuration: first.GetConfiguration(), ConfigurationIndex: first.GetConfigurationIndex(), Size: int64(first.GetSize()),
	}
	a, err := s.ask(stream.Context(), cmd, &chunks{stream: stream, left: first.GetChunk()})
	if err != nil {
		return err
	}
	r, ok := a.(*raft.InstallSnapshotResponse)
	if !ok {
		return errAnswer
	}
	if r.Success {
		s.t.received.Add(1)
	}
	return stream.SendAndClose(&v1.InstallSnapshotResponse{Term: r.Term, Success: r.Success})
}

// chunks reads the rest of a stream. When the call has ended, reading fails at once.
type chunks struct {
	stream v1.RaftService_InstallSnapshotServer
	left   []byte
}

func (c *chunks) Read(b []byte) (int, error) {
	for len(c.left) == 0 {
		msg, err := c.stream.Recv()
		if err != nil {
			return 0, err
		}
		c.left = msg.GetChunk()
	}
	n := copy(b, c.left)
	c.left = c.left[n:]
	return n, nil
}

// checkConfiguration finds out whether Raft, which panics when it cannot, will be able to
// read the members of a group.
func checkConfiguration(b []byte) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = reason.New(codes.InvalidArgument, reason.InvalidRequest, nil, "%v", p)
		}
	}()
	raft.DecodeConfiguration(b)
	return nil
}
