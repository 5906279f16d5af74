package audit

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/fieldmaskpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// Each field is shortened on its own. With one limit for the whole request, padding one field would hide the others.
const (
	// maxString is enough for the name of a queue.
	maxString = 256
	// maxList is the number of bytes after which a list or a map gets no further item.
	maxList = 1024
)

// targets are the fields that say what a request is aimed at, or that lead to such a field.
var targets = []protoreflect.Name{"namespace", "queue", "to_queue", "config", "dead_letter_queue"}

// summary describes a request as JSON, without its payloads. A refused one can be anything, so only its targets are taken.
func summary(request any, allowed bool) string {
	if req, ok := request.(*v1.EraseTasksRequest); ok && allowed {
		return erasureSummary(req)
	}
	m, ok := request.(proto.Message)
	if !ok {
		return ""
	}
	// A request that only turns something off has nothing but default values.
	w := summaryWriter{allowed: allowed, defaults: allowed && proto.Size(m) == 0}
	w.message(m.ProtoReflect())
	return w.String()
}

// summaryWriter follows protojson, which can neither shorten a field nor get past an invalid one.
type summaryWriter struct {
	bytes.Buffer
	allowed, defaults bool
}

func (w *summaryWriter) message(m protoreflect.Message) {
	switch known := m.Interface().(type) {
	case *v1.TaskSpec:
		m = (&v1.TaskSpec{Id: known.GetId(), Kind: known.GetKind()}).ProtoReflect()
	case *v1.TaskFilter:
		// The values of headers are as private as payloads.
		if len(known.GetHeaders()) > 0 {
			known = proto.CloneOf(known)
			for name := range known.GetHeaders() {
				known.Headers[name] = ""
			}
			m = known.ProtoReflect()
		}
	case *fieldmaskpb.FieldMask:
		// Without repetitions, every valid mask fits.
		paths := slices.Compact(slices.Sorted(slices.Values(known.GetPaths())))
		w.text(strings.Join(paths, ","), maxText)
		return
	case *durationpb.Duration, *timestamppb.Timestamp:
		if data, err := protojson.Marshal(known); err == nil {
			w.Write(data)
			return
		}
	}
	w.WriteByte('{')
	start, fields := w.Len(), m.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		set := m.Has(f) || w.defaults && !f.HasPresence()
		if !set || f.Kind() == protoreflect.BytesKind || !w.allowed && !slices.Contains(targets, f.Name()) {
			continue
		}
		w.comma(start)
		fmt.Fprintf(w, "%q:", f.JSONName())
		switch v := m.Get(f); {
		case f.IsList():
			w.list(f, v.List())
		case f.IsMap():
			w.entries(f.MapValue(), v.Map())
		default:
			w.value(f, v)
		}
	}
	w.WriteByte('}')
}

func (w *summaryWriter) list(f protoreflect.FieldDescriptor, l protoreflect.List) {
	w.WriteByte('[')
	start := w.Len()
	for i := range l.Len() {
		if w.comma(start); w.Len()-start > maxList {
			fmt.Fprintf(w, `"... %d more"`, l.Len()-i)
			break
		}
		w.value(f, l.Get(i))
	}
	w.WriteByte(']')
}

func (w *summaryWriter) entries(f protoreflect.FieldDescriptor, m protoreflect.Map) {
	w.WriteByte('{')
	start, left := w.Len(), m.Len()
	for key, v := range m.Range {
		if w.comma(start); w.Len()-start > maxList {
			fmt.Fprintf(w, `"...":"%d more"`, left)
			break
		}
		w.text(key.String(), maxString)
		w.WriteByte(':')
		w.value(f, v)
		left--
	}
	w.WriteByte('}')
}

func (w *summaryWriter) value(f protoreflect.FieldDescriptor, v protoreflect.Value) {
	switch x := v.Interface().(type) {
	case protoreflect.Message:
		w.message(x)
	case []byte:
		w.WriteString("null")
	case protoreflect.EnumNumber:
		if known := f.Enum().Values().ByNumber(x); known != nil {
			w.text(string(known.Name()), maxString)
		} else {
			fmt.Fprint(w, x)
		}
	case string, int64, uint64:
		w.text(v.String(), maxString)
	default:
		if data, err := json.Marshal(x); err == nil {
			w.Write(data)
		} else {
			w.text(v.String(), maxString) // JSON has no number for NaN or infinity.
		}
	}
}

func (w *summaryWriter) text(s string, limit int) {
	shown := clip(s[:min(len(s), limit)])
	if len(s) > limit {
		shown += fmt.Sprintf("... %d more bytes", len(s)-limit)
	}
	data, _ := json.Marshal(shown) // This cannot fail for a string.
	w.Write(data)
}

// comma separates an item from those that were written since start.
func (w *summaryWriter) comma(start int) {
	if w.Len() > start {
		w.WriteByte(',')
	}
}
