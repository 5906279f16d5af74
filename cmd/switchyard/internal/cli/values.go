package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/base/textfile"
	"github.com/switchyard-dev/switchyard/internal/client/valuecodec"
	"github.com/switchyard-dev/switchyard/values"
)

// loadValueKeys reads the file of --value-keys.
func (a *App) loadValueKeys() error {
	if a.valueKeys == "" {
		if a.globals.Changed("value-keys") {
			return Usagef("--value-keys is empty")
		}
		if a.refusePlain {
			return Usagef("--refuse-plain-values needs --value-keys")
		}
		if a.encodeTexts {
			return Usagef("--encode-logs-and-errors needs --value-keys")
		}
		if a.tenantKeys != "" || a.valueVersion != 0 {
			return Usagef("--tenant-keys and --encryption-version need --value-keys")
		}
		return nil
	}
	keys, err := textfile.Read(a.valueKeys)
	if err != nil && strings.HasSuffix(a.valueKeys, "=") { // The error would print the keys.
		return Exitf(ExitUsage, "--value-keys takes the name of a file, not the keys themselves")
	}
	if err != nil {
		return Exitf(ExitUsage, "--value-keys: %v", err)
	}
	opts, err := a.encryptionOptions()
	if err != nil {
		return err
	}
	a.encryption, err = values.Encryption(keys, opts)
	if err != nil {
		return Exitf(ExitUsage, "%s: %v", a.valueKeys, err)
	}
	return nil
}

func (a *App) encryptionOptions() (values.EncryptionOptions, error) {
	opts := values.EncryptionOptions{RefusePlain: a.refusePlain, Version: a.valueVersion}
	switch {
	case a.globals.Changed("encryption-version") && a.valueVersion != 1 && a.valueVersion != 2:
		return opts, Usagef("--encryption-version must be 1 or 2")
	case a.tenantKeys == "" && a.globals.Changed("tenant-keys"):
		return opts, Usagef("--tenant-keys is empty")
	case a.tenantKeys == "":
		return opts, nil
	case a.valueVersion == 1:
		return opts, Usagef("--tenant-keys needs version 2 of the encryption")
	}
	if dir, err := os.Stat(a.tenantKeys); err != nil || !dir.IsDir() {
		return opts, Exitf(ExitUsage, "--tenant-keys must name a directory")
	}
	opts.Tenants = &values.Tenants{Keys: values.KeyDirectory(a.tenantKeys)}
	return opts, nil
}

// Encrypts reports whether the command has keys for values.
func (a *App) Encrypts() bool { return a.encryption != nil }

// ValueCodecs returns the codecs of --value-keys, or nil.
func (a *App) ValueCodecs() valuecodec.Chain {
	if a.encryption == nil {
		return nil
	}
	return valuecodec.Chain{a.encryption}
}

// valueConn does for the generated clients what the SDK does with its value codecs.
type valueConn struct {
	grpc.ClientConnInterface
	codecs   valuecodec.Chain
	warnings io.Writer
}

func (c valueConn) Invoke(ctx context.Context, method string, req, resp any, opts ...grpc.CallOption) error {
	req, err := c.encode(ctx, req)
	if err != nil {
		return err
	}
	if err := c.ClientConnInterface.Invoke(ctx, method, req, resp, opts...); err != nil {
		return err
	}
	// The rest of the answer is still of use.
	if err := c.decode(ctx, resp); err != nil {
		fmt.Fprintln(c.warnings, "warning: a value is shown as it is stored:", err)
	}
	return nil
}

// encode returns a request with its value in the stored form.
func (c valueConn) encode(ctx context.Context, req any) (any, error) {
	switch req := req.(type) {
	case *v1.SignalTaskRequest:
		if value, present := valuecodec.FromProto(req.Value); present {
			info, err := c.receiver(ctx, api.RoleSignal, &v1.GetTaskRequest{Namespace: req.Namespace, Queue: req.Queue, Id: req.Id, Key: req.Key})
			if err != nil {
				return nil, err
			}
			stored, err := c.codecs.EncodeSignal(ctx, req.Name+req.Address, value, info)
			req = proto.CloneOf(req)
			req.Value = stored.Proto()
			return req, err
		}
	case *v1.SendMessageRequest:
		if value, present := valuecodec.FromProto(req.Value); present {
			info, err := c.receiver(ctx, api.RoleMessage, &v1.GetTaskRequest{Namespace: req.Namespace, Queue: req.Queue, Id: req.Id, Key: req.Key})
			if err != nil {
				return nil, err
			}
			stored, err := c.codecs.Encode(ctx, value, info)
			req = proto.CloneOf(req)
			req.Value = stored.Proto()
			return req, err
		}
	}
	return req, nil
}

func (c valueConn) receiver(ctx context.Context, role api.ValueRole, task *v1.GetTaskRequest) (api.ValueInfo, error) {
	return c.codecs.Receiver(ctx, role, task, func(ctx context.Context, task *v1.GetTaskRequest) (*v1.GetTaskResponse, error) {
		return v1.NewTaskServiceClient(c.ClientConnInterface).GetTask(ctx, task)
	})
}

// decode decodes the values of a response in place, and returns the first error.
func (c valueConn) decode(ctx context.Context, resp any) (err error) {
	switch resp := resp.(type) {
	case interface{ GetTask() *v1.Task }:
		return c.decodeTask(ctx, resp.GetTask())
	case interface{ GetTasks() []*v1.Task }:
		for _, task := range resp.GetTasks() {
			err = cmp.Or(err, c.decodeTask(ctx, task))
		}
	case *v1.ListStepsResponse:
		for _, step := range resp.GetSteps() {
			err = cmp.Or(err, c.codecs.DecodeProto(ctx, step.GetValue(), valuecodec.RoleInJournal(step.GetType())), c.codecs.DecodeError(ctx, step.GetError()))
		}
	}
	return err
}

func (c valueConn) decodeTask(ctx context.Context, t *v1.Task) (err error) {
	if len(t.GetPayload()) > 0 {
		payload := &v1.Value{Payload: t.Payload, PayloadFormat: t.PayloadFormat}
		err = c.codecs.DecodeProto(ctx, payload, api.RolePayload)
		t.Payload = payload.Payload
		t.PayloadFormat = payload.PayloadFormat
	}
	if envelope.Is(t.GetErrorParts().GetDetails().GetPayload()) {
		err = cmp.Or(err, c.codecs.DecodeError(ctx, t.ErrorParts, &t.LastError, &t.ErrorHeadline))
		t.ErrorHeadline, _, _ = strings.Cut(t.ErrorHeadline, "\n")
		t.LastError = strings.TrimSpace(t.LastError + "\n" + t.ErrorParts.Stack)
	}
	return cmp.Or(err, c.codecs.DecodeProto(ctx, t.GetResult(), api.RoleResult), c.codecs.DecodeProto(ctx, t.GetCheckpoint(), api.RoleCheckpoint))
}
