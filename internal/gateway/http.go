package gateway

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	rpccode "google.golang.org/genproto/googleapis/rpc/code"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/input"
	"github.com/switchyard-dev/switchyard/internal/base/redact"
	"github.com/switchyard-dev/switchyard/internal/base/safejson"
	"github.com/switchyard-dev/switchyard/internal/net/budget/weigh"
	"github.com/switchyard-dev/switchyard/internal/net/plainhttp"
	"github.com/switchyard-dev/switchyard/internal/net/port"
)

const (
	httpHeaderTimeout = 10 * time.Second
	httpIdleTimeout   = 2 * time.Minute
	httpHeaderBytes   = 32 << 10
)

// useStrictQuery installs strictQuery. It looks like an option of one gateway, but sets a variable that all gateways of the
// process read, so a second node must not set it again.
var useStrictQuery = sync.OnceFunc(func() { runtime.NewServeMux(runtime.SetQueryParameterParser(strictQuery{})) })

// NewHTTPServer returns a server for the JSON API, gRPC over HTTP/1.1, the console, and the pages that mux already has.
func NewHTTPServer(o Options, mux *http.ServeMux) (*plainhttp.Server, error) {
	useStrictQuery()
	routes := runtime.NewServeMux(
		runtime.WithMarshalerOption(runtime.MIMEWildcard, jsonMarshaler{}),
		runtime.WithForwardResponseOption(statusOfOneTask),
		runtime.WithForwardResponseRewriter(encodeAnswer),
		runtime.WithMiddlewares(func(next runtime.HandlerFunc) runtime.HandlerFunc { return useAll(next, o.Logger) }),
		// Otherwise a POST to a path that has only a GET is taken for that.
		runtime.WithDisablePathLengthFallback(),
		runtime.WithErrorHandler(func(_ context.Context, _ *runtime.ServeMux, _ runtime.Marshaler, w http.ResponseWriter, r *http.Request, err error) {
			if b, ok := r.Body.(*requestBody); ok && b.refused != nil {
				err = b.refused
			}
			writeError(w, r, o.Logger, err)
		}),
		runtime.WithRoutingErrorHandler(func(_ context.Context, _ *runtime.ServeMux, _ runtime.Marshaler, w http.ResponseWriter, r *http.Request, code int) {
			writeRoutingError(w, r, o.Logger, code)
		}),
	)
	ctx := context.Background()
	if err := errors.Join(
		v1.RegisterTaskServiceHandlerServer(ctx, routes, httpFrontend{o.Frontend}),
		v1.RegisterStepServiceHandlerServer(ctx, routes, httpFrontend{o.Frontend}),
		v1.RegisterCallServiceHandlerServer(ctx, routes, httpFrontend{o.Frontend}),
		v1.RegisterQueueServiceHandlerServer(ctx, routes, o.Frontend),
		v1.RegisterScheduleServiceHandlerServer(ctx, routes, o.Frontend),
		v1.RegisterNamespaceServiceHandlerServer(ctx, routes, o.Frontend),
		v1.RegisterServerServiceHandlerServer(ctx, routes, o.Frontend),
	); err != nil {
		return nil, err
	}
	calls := &apiHandler{Options: o, limits: o.Frontend.Limits(), generated: routes}
	mux.Handle("/v1/", calls)
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		writeRoutingError(w, r, o.Logger, http.StatusNotFound)
	})
	return plainhttp.New(&http.Server{
		Handler:           withGRPC(guardBrowsers(withConsole(withDirect(mux, calls), o), o), o),
		ConnContext:       withOrigin,
		ReadHeaderTimeout: httpHeaderTimeout,
		ReadTimeout:       o.TransferTimeout,
		IdleTimeout:       httpIdleTimeout,
		MaxHeaderBytes:    httpHeaderBytes,
		ErrorLog:          slog.NewLogLogger(o.Logger.Handler(), slog.LevelDebug),
		ConnState: func(c net.Conn, state http.ConnState) {
			if p, ok := c.(*port.Conn); ok {
				p.SetHTTPState(state)
			}
		},
	}, calls.plainKind), nil
}

// apiHandler serves the JSON API.
type apiHandler struct {
	Options
	limits    api.Limits
	generated http.Handler
}

func (h *apiHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) { h.serve(w, r, directRoute{}) }

// serve reads the whole body, within a size limit and a deadline, before it makes the call. Only then can net/http
// notice that the client has disconnected, which ends a waiting poll.
func (h *apiHandler) serve(w http.ResponseWriter, r *http.Request, route directRoute) {
	ctx := withAuthorization(r)
	if err := h.Gate.screen(ctx, r.Method+" "+r.URL.Path); err != nil {
		writeError(w, r, h.Logger, err)
		return
	}
	m := methodAt(r)
	body, work, err := admitBody(w, r, m, &h.limits)
	from := OriginOf(ctx)
	from.bodyBytes.Store(int64(len(body)))
	defer from.bodyBytes.Store(0)
	if err != nil {
		writeError(w, r, h.Logger, err)
		return
	}
	defer work.Release()
	keepHeaders(r)
	room, err := from.Account.Reserve(ctx, m.Name, &work, jsonResponseCopies*m.ResponseBytes(&h.limits))
	if err != nil {
		writeError(w, r, h.Logger, err)
		return
	}
	defer room.Release()
	if from != unknownOrigin {
		from.writer.ResponseWriter, w = w, &from.writer
		defer from.writer.finish()
	}
	defer func() {
		if p := recover(); p != nil {
			writeError(w, r, h.Logger, panicked(h.Logger, r.URL.Path, p))
		}
	}()
	body = bytes.TrimPrefix(body, []byte(input.BOM))
	if route.call == nil || !h.serveDirect(ctx, w, r, route, body) {
		// A timeout of zero means none in this API, but the gateway takes it for a deadline that has passed.
		if timeout, ok := grpcTimeout(r.Header.Get("Grpc-Timeout")); ok && timeout == 0 {
			r.Header.Del("Grpc-Timeout")
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		h.generated.ServeHTTP(w, r)
	}
}

func requestTooLarge(limit int) error {
	return reason.New(codes.InvalidArgument, reason.RequestTooLarge, map[string]string{"limit": strconv.Itoa(limit)}, "the request is larger than %d bytes; split it", limit)
}

// jsonMarshaler is the JSON of the API: names in camel case (both cases are
// read), bytes in base64, empty fields written. A field that does not exist is
// an error, and so is anything after the document.
type jsonMarshaler struct{}

var (
	jsonOut = protojson.MarshalOptions{EmitDefaultValues: true}
	jsonIn  = protojson.UnmarshalOptions{}
)

func (jsonMarshaler) ContentType(any) string { return "application/json" }

func (jsonMarshaler) Marshal(v any) ([]byte, error) {
	if data, ok := v.(encodedJSON); ok {
		return data, nil
	}
	m, ok := v.(proto.Message)
	if !ok {
		return json.Marshal(v)
	}
	if isLargeRead(m) {
		return marshalLarge(context.Background(), m)
	}
	return marshalJSON(m)
}

func marshalJSON(m proto.Message) ([]byte, error) {
	data, err := jsonOut.Marshal(m)
	if err != nil {
		return nil, err
	}
	// protojson varies its spaces from build to build; readers with sed and
	// grep need them to stay.
	var out bytes.Buffer
	out.Grow(len(data) + 1)
	if err := json.Compact(&out, data); err != nil {
		return nil, err
	}
	// Payloads come last: one may be nested so deeply that the document around it cannot be parsed any more.
	if data = out.Bytes(); mayHaveFormat(data) {
		if data, err = editPayloads(m.ProtoReflect().Descriptor(), data, writePayload); err != nil {
			return nil, err
		}
	}
	return safejson.Escape(append(data, '\n')), nil
}

func (jsonMarshaler) Unmarshal(data []byte, v any) error {
	m, ok := v.(proto.Message)
	if !ok {
		return json.Unmarshal(data, v)
	}
	clean := data
	var err error
	if mayHaveText(data) {
		clean, err = editPayloads(m.ProtoReflect().Descriptor(), data, readPayload)
	}
	if err == nil && jsonIn.Unmarshal(clean, m) == nil {
		return nil
	}
	// Only data has the lines and columns that the client sent.
	if err = cmp.Or(input.CheckJSON(data), err); err != nil {
		return err
	}
	if clean, err = respellBody(m.ProtoReflect().Descriptor(), clean); err != nil {
		return err
	}
	if err := jsonIn.Unmarshal(clean, m); err != nil {
		return findError(m.ProtoReflect().Type(), clean, err)
	}
	return nil
}

func (j jsonMarshaler) NewDecoder(r io.Reader) runtime.Decoder {
	return runtime.DecoderFunc(func(v any) error {
		data, err := io.ReadAll(r)
		if err != nil {
			return err
		}
		if len(bytes.TrimSpace(data)) == 0 {
			err = io.EOF // no body at all is an empty request
		} else if err := j.Unmarshal(data, v); err != nil {
			return err
		}
		if b, ok := r.(*requestBody); ok {
			if b.refused = b.complete(v, data); b.refused != nil {
				return b.refused
			}
		}
		return err
	})
}

func (j jsonMarshaler) NewEncoder(w io.Writer) runtime.Encoder {
	return runtime.EncoderFunc(func(v any) error {
		data, err := j.Marshal(v)
		if err != nil {
			return err
		}
		_, err = w.Write(data)
		return err
	})
}

// ErrorBody is the JSON of an error.
type ErrorBody struct {
	Status   int               `json:"status"`
	Code     string            `json:"code"`
	Reason   string            `json:"reason"`
	Message  string            `json:"message"`
	Metadata map[string]string `json:"metadata,omitempty"`
	// Results is the answer that a batch would have got.
	Results json.RawMessage `json:"results,omitempty"`
}

// rejectedTask is the error of a request that adds one task, which was rejected.
type rejectedTask struct {
	error
	results json.RawMessage
}

func (e *rejectedTask) Unwrap() error { return e.error }

// statusOfOneTask fails a request whose only task was rejected. Clients that add one task check the status, not the
// list of results.
func statusOfOneTask(_ context.Context, _ http.ResponseWriter, m proto.Message) error {
	added, ok := m.(*v1.AddTasksResponse)
	if !ok || len(added.GetResults()) != 1 || added.GetResults()[0].GetError() == nil {
		return nil
	}
	data, err := jsonMarshaler{}.Marshal(added)
	if err != nil {
		return err
	}
	var answer struct{ Results json.RawMessage }
	if err := json.Unmarshal(data, &answer); err != nil {
		return err
	}
	return &rejectedTask{reason.FromItem(added.GetResults()[0].GetError()), answer.Results}
}

// writeError answers with an error.
func writeError(w http.ResponseWriter, r *http.Request, logger *slog.Logger, err error) {
	countWaste(r.Context(), err, weigh.JSONCopies*int(OriginOf(r.Context()).bodyBytes.Load()))
	e := reason.From(err)
	if reason.Retryable(e.Reason()) || reason.RetryAfter(e) > 0 {
		w.Header().Set("Retry-After", "1")
	}
	body := ErrorBody{
		Status: HTTPStatus(e), Code: rpccode.Code(e.Code()).String(),
		Reason: e.Reason(), Message: e.Message(), Metadata: e.Meta(),
	}
	var one *rejectedTask
	if errors.As(err, &one) {
		body.Results = one.results
	}
	writeErrorBody(w, logger, body)
}

func writeErrorBody(w http.ResponseWriter, logger *slog.Logger, body ErrorBody) {
	body.Message = redact.String(body.Message) // Those of the gateway quote the URL.
	data, err := json.Marshal(body)
	if err != nil {
		logger.Error("cannot write an error as JSON", "err", err)
		w.WriteHeader(http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(body.Status)
	if _, err := w.Write(append(safejson.Escape(data), '\n')); err != nil {
		logger.Debug("the client disconnected before it received its error", "err", err)
	}
}

// writeRoutingError responds to a request that matches no route.
func writeRoutingError(w http.ResponseWriter, r *http.Request, logger *slog.Logger, code int) {
	OriginOf(r.Context()).Account.Waste(0)
	message := "no route for " + r.URL.Path + "; see /openapi.json for all calls"
	if r.URL.Path == "/console" || strings.HasPrefix(r.URL.Path, "/console/") {
		message = "the console is not served here; it is at console.listen, or with console.shared at the admin address"
	}
	if code == http.StatusMethodNotAllowed {
		message = r.Method + " is not allowed for " + r.URL.Path + "; see /openapi.json for all calls"
	}
	body := ErrorBody{Status: code, Code: rpccode.Code_UNIMPLEMENTED.String(), Reason: reason.UnknownMethod, Message: message}
	if code == http.StatusBadRequest {
		body.Code, body.Reason, body.Message = rpccode.Code_INVALID_ARGUMENT.String(), reason.InvalidRequest, "the path "+r.URL.Path+" is malformed"
	}
	writeErrorBody(w, logger, body)
}

// HTTPStatus returns the usual HTTP status for an error's code, unless HTTP has a more specific one.
func HTTPStatus(e *reason.Error) int {
	switch e.Reason() {
	case reason.PayloadTooLarge, reason.RequestTooLarge:
		return http.StatusRequestEntityTooLarge
	}
	if e.Code() == codes.FailedPrecondition {
		return http.StatusConflict
	}
	return runtime.HTTPStatusFromCode(e.Code())
}
