package convert

import (
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// ErrorParts returns the parts of an error, which may be nil, as they are stored.
func ErrorParts(e *v1.TaskError) rows.ErrorParts {
	return rows.ErrorParts{Type: e.GetType(), Message: e.GetMessage(), Stack: e.GetStack(),
		Details: string(e.GetDetails().GetPayload()), DetailsFormat: uint8(e.GetDetails().GetPayloadFormat())}
}

// ErrorPartsProto is the reverse of ErrorParts.
func ErrorPartsProto(p rows.ErrorParts) *v1.TaskError {
	if p == (rows.ErrorParts{}) {
		return nil
	}
	e := &v1.TaskError{Type: p.Type, Message: p.Message, Stack: p.Stack}
	if p.Details != "" {
		e.Details = &v1.Value{Payload: []byte(p.Details), PayloadFormat: formatProto(p.DetailsFormat)}
	}
	return e
}
