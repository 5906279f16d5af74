package backupcmd

import (
	"cmp"
	"context"
	"errors"
	"io"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
)

// conversation is a call of RestoreBackup.
type conversation struct {
	stream     v1.BackupService_RestoreBackupClient
	silence    *time.Timer
	timeout    time.Duration
	unanswered int
	// last is the latest response.
	last *v1.RestoreBackupResponse
}

// talk begins a restore, and calls fn once the node has accepted it.
func talk(ctx context.Context, a *cli.App, begin *v1.RestoreBackupRequest_Begin, fn func(*conversation) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	return a.WithBackups(func(client v1.BackupServiceClient) (err error) {
		c := &conversation{timeout: maxSilence, silence: time.AfterFunc(maxSilence, func() { cancel(errSilent) })}
		defer c.silence.Stop()
		if c.stream, err = client.RestoreBackup(ctx); err == nil {
			err = c.ask(&v1.RestoreBackupRequest{Step: &v1.RestoreBackupRequest_Begin_{Begin: begin}})
		}
		if err == nil {
			err = fn(c)
		}
		if err != nil {
			return cmp.Or(context.Cause(ctx), err)
		}
		_, _ = c.stream.Recv() // The outcome is known, but a call that is cancelled would be audited as failed.
		return nil
	})
}

// send sends a request, and returns when no earlier one lacks its response. So the node never has many waiting.
func (c *conversation) send(req *v1.RestoreBackupRequest) error { return c.exchange(req, 1) }

// ask sends a request, and waits for its response.
func (c *conversation) ask(req *v1.RestoreBackupRequest) error { return c.exchange(req, 0) }

func (c *conversation) exchange(req *v1.RestoreBackupRequest, mayRemain int) error {
	c.silence.Reset(c.timeout)
	defer c.silence.Stop()
	err := c.stream.Send(req)
	if errors.Is(err, io.EOF) { // The node has ended the call, and says why after its responses.
		err = nil
		mayRemain = 0
	}
	for c.unanswered++; err == nil && c.unanswered > mayRemain; c.unanswered-- {
		c.last, err = c.stream.Recv()
	}
	return err
}
