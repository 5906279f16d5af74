package gateway

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"runtime"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/wrapperspb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/safejson"
	"github.com/switchyard-dev/switchyard/internal/gateway/taskjson"
)

// largeEncodings has an element for each large response that is being encoded as JSON. That takes long and costs the client only a
// tiny request, so half of the processors are kept for other calls. The memory budget limits how many responses can wait.
var largeEncodings = make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2))

// marshalLarge returns the same as marshalJSON, unless ctx ends before its turn. marshalJSON copies a document many times, so it
// gets one with a mark in the place of each payload.
func marshalLarge(ctx context.Context, m proto.Message) ([]byte, error) {
	select {
	case largeEncodings <- struct{}{}:
		defer func() { <-largeEncodings }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if data, ok := taskjson.Append(make([]byte, 0, jsonBytes(m)), m); ok {
		return data, nil
	}
	// Nobody can put the mark into a task, because it is random. Its length makes it valid base64.
	p := payloads{mark: rand.Text()[:24]}
	m = proto.Clone(m)
	if err := p.extract(m.ProtoReflect()); err != nil {
		return nil, err
	}
	rest, err := marshalJSON(m)
	if err != nil {
		return nil, err
	}
	var parts [][]byte
	for _, value := range p.values {
		before, after, _ := bytes.Cut(rest, quoted(p.mark))
		parts, rest = append(parts, before, value), after
	}
	return bytes.Join(append(parts, rest), nil), nil
}

// payloads has the JSON values of a message's payloads, in the order of the document.
type payloads struct {
	mark   string
	values [][]byte
}

// extract replaces the payloads of m and of the messages in it.
func (p *payloads) extract(m protoreflect.Message) (err error) {
	fields := m.Descriptor().Fields()
	for i := 0; i < fields.Len() && err == nil; i++ {
		switch f := fields.Get(i); {
		case !m.Has(f) || f.IsMap():
		case f.Name() == "payload" && fields.ByName("json_bytes") != nil && m.Has(fields.ByName("json_bytes")):
			// It is written twice, which one mark cannot stand for.
		case f.Name() == "payload" && fields.ByName(payloadFormat) != nil:
			var mark []byte
			mark, err = p.add(m.Get(f).Bytes(), v1.PayloadFormat(m.Get(fields.ByName(payloadFormat)).Enum()))
			m.Set(f, protoreflect.ValueOfBytes(mark))
		case f.Message() != nil && f.IsList():
			for n, list := 0, m.Get(f).List(); n < list.Len() && err == nil; n++ {
				err = p.extract(list.Get(n).Message())
			}
		case f.Message() != nil:
			err = p.extract(m.Get(f).Message())
		}
	}
	return err
}

// add encodes a payload, and returns one of the same format whose JSON is the mark in quotes.
func (p *payloads) add(payload []byte, format v1.PayloadFormat) (mark []byte, err error) {
	var value []byte
	switch format {
	case v1.PayloadFormat_PAYLOAD_FORMAT_TEXT:
		mark = []byte(p.mark)
		value, err = protojson.Marshal(wrapperspb.String(string(payload)))
	case v1.PayloadFormat_PAYLOAD_FORMAT_JSON:
		var compact bytes.Buffer
		err = json.Compact(&compact, payload)
		mark, value = quoted(p.mark), compact.Bytes()
	default:
		mark, err = base64.StdEncoding.DecodeString(p.mark)
		value = append(base64.StdEncoding.AppendEncode([]byte{'"'}, payload), '"')
	}
	p.values = append(p.values, safejson.Escape(value))
	return mark, err
}
