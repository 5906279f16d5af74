package frontend

import (
	"encoding/json"
	"unicode/utf8"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
)

// fitError makes the error of a failure fit to be stored. It refuses nothing: the attempt is over, and its worker has no
// other error to report.
func (f *Frontend) fitError(failure *v1.FailTasksRequest_Failure) {
	if e := failure.ErrorParts; e != nil {
		fitParts(e, f.level)
		if failure.Error == "" {
			failure.Error = joined(joined(e.Type, ": ", e.Message), "\n", e.Stack)
		}
		if f.require(feature.ErrorParts) != nil {
			failure.ErrorParts = nil
		}
	}
	if name := failure.FailedStep; name != nil && (len(*name) > api.MaxStepNameBytes || f.require(feature.FailedSteps) != nil) {
		failure.FailedStep = nil
	}
	failure.Error = api.CutError(failure.Error, f.limits.Load().ErrorBytes)
}

func fitParts(e *v1.TaskError, level *feature.Gate) {
	e.Type = api.CutError(e.Type, api.MaxErrorTypeBytes)
	e.Message = api.CutError(e.Message, api.MaxErrorMessageBytes)
	e.Stack = api.CutError(e.Stack, api.MaxErrorStackBytes)
	e.Details = fitDetails(e.Details, level)
}

// joined puts a separator between two texts, unless one is empty.
func joined(a, separator, b string) string {
	if a == "" || b == "" {
		return a + b
	}
	return a + separator + b
}

// fitDetails returns as much of the details of an error as can be stored, in a format in which they are valid.
func fitDetails(v *v1.Value, level *feature.Gate) *v1.Value {
	data, format := v.GetPayload(), v.GetPayloadFormat()
	fits := len(data) <= api.MaxErrorDetailsBytes
	switch {
	case len(data) == 0:
		return nil
	case format == v1.PayloadFormat_PAYLOAD_FORMAT_JSON && fits && utf8.Valid(data) && json.Valid(data):
		return v
	case format == v1.PayloadFormat_PAYLOAD_FORMAT_JSON && utf8.Valid(data) && envelope.Is(data):
		// Nobody could decode a part of it.
		if len(data) > api.MaxEncodedErrorBytes || Require(level, feature.EncodedErrors) != nil {
			return nil
		}
		return v
	case format == v1.PayloadFormat_PAYLOAD_FORMAT_JSON, format == v1.PayloadFormat_PAYLOAD_FORMAT_TEXT:
		return &v1.Value{Payload: []byte(api.CutError(string(data), api.MaxErrorDetailsBytes)), PayloadFormat: v1.PayloadFormat_PAYLOAD_FORMAT_TEXT.Enum()}
	case fits:
		return &v1.Value{Payload: data}
	}
	return nil
}
