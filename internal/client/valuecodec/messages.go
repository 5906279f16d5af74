package valuecodec

import (
	"context"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// FromProto returns a value of the protocol, and whether there is one.
func FromProto(p *v1.Value) (Value, bool) {
	return Value{p.GetPayload(), p.GetPayloadFormat()}, p != nil && (len(p.Payload) > 0 || p.PayloadFormat != nil)
}

// Proto returns the value as the protocol has it.
func (v Value) Proto() *v1.Value { return &v1.Value{Payload: v.Data, PayloadFormat: &v.Format} }

// DecodeProto decodes a value in place, if there is one. After an error it is unchanged.
func (c Chain) DecodeProto(ctx context.Context, p *v1.Value, role api.ValueRole) error {
	stored, present := FromProto(p)
	if !present || len(c) == 0 {
		return nil
	}
	v, err := c.Decode(ctx, stored, role)
	if err != nil {
		return err
	}
	p.Payload = v.Data
	p.PayloadFormat = new(v.Format)
	return nil
}
