package gateway

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"path"
	"regexp"
	"strings"
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/frontend/method"
	"github.com/switchyard-dev/switchyard/internal/net/budget"
	"github.com/switchyard-dev/switchyard/internal/net/budget/weigh"
	"github.com/switchyard-dev/switchyard/internal/net/port"
)

// admitBody reads the body of a request if there is room for it, and holds the memory to decode it.
func admitBody(w http.ResponseWriter, r *http.Request, m *method.Method, limits *api.Limits) (body []byte, work budget.Reservation, err error) {
	limit, most := bodyLimit(m.Is(method.Poll), limits)
	account, source := OriginOf(r.Context()).Account, http.MaxBytesReader(w, r.Body, limit)
	refuse := func(err error) ([]byte, budget.Reservation, error) {
		// Many clients read the response only after they have sent the whole request.
		if r.Header.Get("Expect") == "" {
			_, _ = io.Copy(io.Discard, source)
		}
		return nil, budget.Reservation{}, err
	}
	if r.ContentLength > limit {
		account.Waste(int(limit))
		return refuse(requestTooLarge(most))
	}
	var transfer budget.Reservation
	defer transfer.Release()
	// The spare byte lets the last read find the end. A body of unknown length grows until it fits.
	for size := max(r.ContentLength+1, 512); err == nil; size = min(4*size, limit+1) {
		transfer.Release()
		if transfer, err = account.Receive(int(size)); err != nil {
			return refuse(err)
		}
		body = append(make([]byte, 0, size), body...)
		for n := 0; err == nil && len(body) < cap(body); body = body[:len(body)+n] {
			n, err = source.Read(body[len(body):cap(body)])
		}
	}
	if _, tooLong := errors.AsType[*http.MaxBytesError](err); tooLong {
		account.Waste(int(limit))
		return nil, work, requestTooLarge(most)
	}
	if err != io.EOF {
		w.Header().Set("Connection", "close")
		return nil, work, reason.New(codes.InvalidArgument, reason.InvalidRequest, nil, "cannot read the request body: %v", err)
	}
	work, err = admitWork(account, weigh.JSON(body, limits), lingers(m))
	return body, work, err
}

// bodyLimit returns the size of the largest body, and the limit that an error names.
func bodyLimit(poll bool, limits *api.Limits) (limit int64, most int) {
	if poll {
		return int64(pollBytes(limits)), pollBytes(limits)
	}
	// Bytes in JSON are base64, 4 for 3.
	return int64(limits.RequestBytes)/3*4 + 64<<10, limits.RequestBytes
}

// keepHeaders ends the transfer of a request that has arrived whole, so that a long call is not taken for a slow client.
func keepHeaders(r *http.Request) {
	if c, ok := OriginOf(r.Context()).Conn.(*port.Conn); ok {
		c.KeepHeaders()
	}
}

// jsonResponseCopies counts a response, and its JSON before and after it is made compact.
const jsonResponseCopies = 4

// route is the HTTP route of a method. In the pattern, * stands for a variable.
type route struct {
	verb, pattern string
	suffix        string // what follows the last variable
	method        *method.Method
}

// routes has the methods whose admission differs from the default. The generated gateway names the method only
// after the body has been read, so they come from the OpenAPI document, which is also generated from proto/gateway.yaml.
var routes = sync.OnceValue(func() (all []route) {
	var document struct {
		Paths map[string]map[string]struct{ OperationID string }
	}
	if err := json.Unmarshal(api.OpenAPI(), &document); err != nil {
		panic("the OpenAPI document is invalid: " + err.Error())
	}
	variable := regexp.MustCompile(`\{\w+\}`)
	for template, operations := range document.Paths {
		pattern := variable.ReplaceAllString(template, "*")
		for verb, o := range operations {
			_, name, _ := strings.Cut(o.OperationID, "_")
			if m := method.Named(name); m != nil && (m.Reserve != nil || m.Is(method.Waits)) {
				all = append(all, route{strings.ToUpper(verb), pattern, pattern[strings.LastIndexByte(pattern, '*')+1:], m})
			}
		}
	}
	return all
})

// ordinary stands for the methods that are not in routes.
var ordinary = &method.Method{}

// methodAt returns the method that a request calls, or ordinary.
func methodAt(r *http.Request) *method.Method {
	for _, route := range routes() {
		// The suffix rules out adds and completions cheaply.
		if route.verb == r.Method && strings.HasSuffix(r.URL.Path, route.suffix) {
			if ok, _ := path.Match(route.pattern, r.URL.Path); ok {
				return route.method
			}
		}
	}
	return ordinary
}

// largeResponses has the types of the responses for which memory is reserved.
var largeResponses = sync.OnceValue(func() map[protoreflect.MessageType]bool {
	types := map[protoreflect.MessageType]bool{}
	for _, m := range method.All {
		types[m.Response()] = m.Reserve != nil
	}
	return types
})

func isLargeRead(response proto.Message) bool {
	return largeResponses()[response.ProtoReflect().Type()] && proto.Size(response) > budget.Small
}
