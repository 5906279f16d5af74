package otlptest

import (
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"time"

	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	common "go.opentelemetry.io/proto/otlp/common/v1"
	otlp "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"
)

// Span is a span as it has arrived. IDs are in hexadecimal, as in a traceparent.
type Span struct {
	Service, Name     string
	Trace, ID, Parent string
	Links             []string // the IDs of spans
	Kind              otlp.Span_SpanKind
	Start, End        time.Time
	Attributes        map[string]string
	Error             string // empty unless the span has failed
}

// Receiver is a collector on a port of the loopback interface. It is safe for concurrent use.
type Receiver struct {
	*httptest.Server
	mu    sync.Mutex
	spans []Span
}

// Start starts a receiver. Close it at the end.
func Start() *Receiver {
	r := &Receiver{}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /v1/traces", r.receive)
	r.Server = httptest.NewServer(mux)
	return r
}

// Spans returns the spans with a name, in the order in which they began.
func (r *Receiver) Spans(name string) []Span {
	r.mu.Lock()
	defer r.mu.Unlock()
	spans := slices.DeleteFunc(slices.Clone(r.spans), func(s Span) bool { return s.Name != name })
	slices.SortStableFunc(spans, func(a, b Span) int { return a.Start.Compare(b.Start) })
	return spans
}

func (r *Receiver) receive(w http.ResponseWriter, req *http.Request) {
	var export collector.ExportTraceServiceRequest
	body, err := io.ReadAll(req.Body)
	if err == nil {
		err = proto.Unmarshal(body, &export)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, origin := range export.GetResourceSpans() {
		service := attributes(origin.GetResource().GetAttributes())["service.name"]
		for _, scope := range origin.GetScopeSpans() {
			for _, s := range scope.GetSpans() {
				r.spans = append(r.spans, convert(service, s))
			}
		}
	}
}

func convert(service string, s *otlp.Span) Span {
	span := Span{
		Service: service, Name: s.GetName(), Kind: s.GetKind(),
		Trace: hex.EncodeToString(s.GetTraceId()), ID: hex.EncodeToString(s.GetSpanId()), Parent: hex.EncodeToString(s.GetParentSpanId()),
		Start: time.Unix(0, int64(s.GetStartTimeUnixNano())), End: time.Unix(0, int64(s.GetEndTimeUnixNano())),
		Attributes: attributes(s.GetAttributes()), Error: s.GetStatus().GetMessage(),
	}
	for _, link := range s.GetLinks() {
		span.Links = append(span.Links, hex.EncodeToString(link.GetSpanId()))
	}
	return span
}

// attributes knows texts and whole numbers, which are all that Switchyard sends.
func attributes(all []*common.KeyValue) map[string]string {
	m := map[string]string{}
	for _, kv := range all {
		m[kv.GetKey()] = kv.GetValue().GetStringValue()
		if n, ok := kv.GetValue().GetValue().(*common.AnyValue_IntValue); ok {
			m[kv.GetKey()] = fmt.Sprint(n.IntValue)
		}
	}
	return m
}
