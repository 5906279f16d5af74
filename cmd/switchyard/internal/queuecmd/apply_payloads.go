package queuecmd

import (
	"bytes"
	"context"
	"slices"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/client/valuecodec"
)

// encodePayload gives the task of a declared schedule the payload to store. stored is the schedule that it would replace,
// or nil. Encryption gives other bytes each time, so a payload that has not changed keeps those that are stored.
func encodePayload(ctx context.Context, codecs valuecodec.Chain, task *v1.TaskSpec, stored *v1.Schedule) (warning string, err error) {
	want := payloadOf(task)
	old := stored.GetSpec().GetTask()
	have := payloadOf(old)
	if envelope.Is(want.Data) {
		return "", nil // It comes from an export.
	}
	if codecs == nil {
		if e, _ := envelope.Parse(have.Data); slices.Contains(e.Codecs, envelope.Encryption) {
			return "", cli.Exitf(cli.ExitRefused, "the stored payload is encrypted, and this one would not be; use --value-keys, or delete the schedule first")
		}
		return "", nil
	}
	plain, err := codecs.Decode(ctx, have)
	known := err == nil && old != nil && !stored.GetContentWithheld()
	if known && plain.Format == want.Format && bytes.Equal(plain.Data, want.Data) {
		task.Payload = old.Payload
		task.PayloadFormat = old.PayloadFormat
		task.JsonBytes = old.JsonBytes
		if !envelope.Is(have.Data) {
			warning = "its payload has not changed, and so stays unencrypted; to encrypt it, add --refuse-plain-values"
		}
		return warning, nil
	}
	// The server cannot look into an envelope.
	if task.PayloadFormat != nil && !want.Valid() {
		return "", cli.Usagef("the payload is not valid as %s", valuecodec.FormatName(want.Format))
	}
	encoded, err := codecs.Encode(ctx, want)
	task.Payload = encoded.Data
	task.PayloadFormat = nil
	task.JsonBytes = true
	return "", err
}

func payloadOf(task *v1.TaskSpec) valuecodec.Value {
	if task.GetJsonBytes() && envelope.ValidJSON(task.GetPayload()) {
		return valuecodec.Value{Data: task.GetPayload(), Format: v1.PayloadFormat_PAYLOAD_FORMAT_JSON}
	}
	return valuecodec.Value{Data: task.GetPayload(), Format: task.GetPayloadFormat()}
}
