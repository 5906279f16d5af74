package queuecmd

import (
	"bytes"
	"context"
	"slices"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/client/valuecodec"
)

// encodePayload gives the task of a declared schedule the payload to store. stored is the schedule that it would replace,
// or nil. Encryption gives other bytes each time, so a payload that has not changed keeps those that are stored,
// unless it gets another tenant or a newer version.
func encodePayload(ctx context.Context, a *cli.App, queue string, task *v1.TaskSpec, stored *v1.Schedule) (warning string, err error) {
	codecs := a.ValueCodecs()
	want := payloadOf(task)
	old := stored.GetSpec().GetTask()
	have := payloadOf(old)
	if envelope.Is(want.Data) {
		return "", nil // It comes from an export.
	}
	if codecs == nil {
		if e, _ := envelope.Parse(have.Data); e.Encrypted() {
			return "", cli.Exitf(cli.ExitRefused, "the stored payload is encrypted, and this one would not be; use --value-keys, or delete the schedule first")
		}
		return "", nil
	}
	// The server cannot look into an envelope.
	if task.PayloadFormat != nil && !want.Valid() {
		return "", cli.Usagef("the payload is not valid as %s", valuecodec.FormatName(want.Format))
	}
	encoded, err := codecs.Encode(ctx, want, api.ValueInfo{
		Role: api.RolePayload, Namespace: a.Namespace, Queue: queue,
		Kind: task.GetKind(), Key: task.GetKey(), FairnessKey: task.GetFairnessKey(), Headers: task.GetHeaders(),
	})
	if err != nil {
		return "", err
	}
	before, wasEnvelope := envelope.Parse(have.Data)
	after, _ := envelope.Parse(encoded.Data)
	if before.Tenant != "" && after.Tenant == "" {
		return "", cli.Exitf(cli.ExitRefused, "the stored payload is encrypted for a tenant, and this one would not be; use --tenant-keys and a fairness key, or delete the schedule first")
	}
	plain, err := codecs.Decode(ctx, have, api.RolePayload)
	known := err == nil && old != nil && !stored.GetContentWithheld()
	newVersion := wasEnvelope && slices.Contains(after.Codecs, envelope.Encryption2) && !slices.Contains(before.Codecs, envelope.Encryption2)
	if known && plain.Format == want.Format && bytes.Equal(plain.Data, want.Data) && before.Tenant == after.Tenant && !newVersion {
		task.Payload = old.Payload
		task.PayloadFormat = old.PayloadFormat
		task.JsonBytes = old.JsonBytes
		if !wasEnvelope {
			warning = "its payload has not changed, and so stays unencrypted; to encrypt it, add --refuse-plain-values"
		}
		return warning, nil
	}
	task.Payload = encoded.Data
	task.PayloadFormat = nil
	task.JsonBytes = true
	return "", nil
}

func payloadOf(task *v1.TaskSpec) valuecodec.Value {
	if task.GetJsonBytes() && envelope.ValidJSON(task.GetPayload()) {
		return valuecodec.Value{Data: task.GetPayload(), Format: v1.PayloadFormat_PAYLOAD_FORMAT_JSON}
	}
	return valuecodec.Value{Data: task.GetPayload(), Format: task.GetPayloadFormat()}
}
