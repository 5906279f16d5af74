package weigh

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/switchyard-dev/switchyard/api"
)

// protoCopies counts the decoded request, and the form in which it is stored or forwarded.
const protoCopies = 2

// Shape is what weighing needs to know about a type of message. It is safe for concurrent use.
type Shape struct{ fields []field } // by number

type field struct {
	name    []byte
	list    bool   // of strings, bytes or messages
	numbers bool   // a list of numbers
	message *Shape // also for the entries of a map
}

// ShapeOf returns the shape of a message, which must not contain its own type.
func ShapeOf(m protoreflect.MessageDescriptor) *Shape {
	s := &Shape{}
	for i := range m.Fields().Len() {
		d := m.Fields().Get(i)
		f := field{name: []byte(d.Name()), list: d.IsList() && !d.IsPacked(), numbers: d.IsPacked()}
		if d.Message() != nil {
			f.message = ShapeOf(d.Message())
		}
		for len(s.fields) <= int(d.Number()) {
			s.fields = append(s.fields, field{})
		}
		s.fields[d.Number()] = f
	}
	return s
}

// Proto weighs a request in protobuf.
func (s *Shape) Proto(data []byte, l *api.Limits) Weight {
	w := Weight{limits: l, size: len(data), copies: protoCopies * len(data)}
	s.add(&w, data, true)
	return w
}

func (s *Shape) add(w *Weight, data []byte, top bool) {
	for len(data) > 0 && !w.tooHeavy() {
		number, wireType, n := protowire.ConsumeTag(data)
		if n < 0 {
			return
		}
		data = data[n:]
		var value []byte
		switch wireType {
		case protowire.BytesType:
			value, n = protowire.ConsumeBytes(data)
		case protowire.StartGroupType:
			w.group = true
			return
		default:
			n = protowire.ConsumeFieldValue(number, wireType, data)
		}
		if n < 0 {
			return
		}
		data = data[n:]
		if int(number) >= len(s.fields) {
			continue
		}
		f := &s.fields[number]
		switch {
		case f.numbers:
			w.copies += 8 * n
		case f.list && top:
			w.batch = f.name
			w.items++
		case f.list, f.message != nil:
			w.parts++
		}
		if f.list && string(f.name) == "after" {
			w.dependencies++
		}
		if f.list && string(f.name) == "children" {
			w.children++
		}
		if f.message != nil {
			f.message.add(w, value, false)
		}
	}
}
