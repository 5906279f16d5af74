package conformance

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// A fault is what the proxy does with a request.
type fault func(*exchange)

func pass(x *exchange) { x.forward(x.w) }

func reset(x *exchange) {
	_ = x.conn.Conn.(*net.TCPConn).SetLinger(0)
	x.conn.Close()
}

// loseResponse lets the request take effect, and does not tell the client.
func loseResponse(x *exchange) {
	x.forward(httptest.NewRecorder())
	reset(x)
}

func hang(x *exchange) { <-x.r.Context().Done() }

// dropCompletions passes on a poll as if the server did not know its field "complete".
func dropCompletions(x *exchange) {
	x.body, _ = x.plainPoll()
	pass(x)
}

// plainPoll returns the body of a poll without its completions, and whether it had any.
func (x *exchange) plainPoll() ([]byte, bool) {
	if !x.isGRPC() {
		var poll object
		if json.Unmarshal(x.body, &poll) != nil || poll["complete"] == nil {
			return x.body, false
		}
		delete(poll, "complete")
		body, _ := json.Marshal(poll)
		return body, true
	}
	const prefix = 5 // A flag for compression, and the length.
	var poll v1.PollTasksRequest
	if len(x.body) < prefix || proto.Unmarshal(x.body[prefix:], &poll) != nil || poll.Complete == nil {
		return x.body, false
	}
	poll.Complete = nil
	body, _ := proto.Marshal(&poll)
	return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(body))), body...), true
}

func (x *exchange) isGRPC() bool {
	return strings.HasPrefix(x.r.Header.Get("Content-Type"), "application/grpc")
}

// page answers as a proxy does that has no server.
func page(status int) fault {
	return func(x *exchange) { http.Error(x.w, "<html>no server</html>", status) }
}

// refuse answers as the server does.
func refuse(status int, code codes.Code, why string, metadata map[string]string) fault {
	return func(x *exchange) {
		header := x.w.Header()
		if x.isGRPC() {
			details, _ := proto.Marshal(reason.From(reason.New(code, why, metadata, "refused")).GRPCStatus().Proto())
			header.Set("Content-Type", "application/grpc")
			header.Set("Grpc-Status", fmt.Sprint(int(code)))
			header.Set("Grpc-Status-Details-Bin", base64.RawStdEncoding.EncodeToString(details))
			return
		}
		refusal := object{"status": status, "reason": why, "message": "refused"}
		if metadata != nil {
			refusal["metadata"] = metadata
		}
		if after := metadata[reason.RetryAfterKey]; after != "" {
			header.Set("Retry-After", strings.TrimSuffix(after, "s"))
		}
		header.Set("Content-Type", "application/json")
		x.w.WriteHeader(status)
		_ = json.NewEncoder(x.w).Encode(refusal)
	}
}

// age makes the server look like one from before results. It refuses new fields in JSON. In gRPC it would ignore them.
func (p *proxy) age() {
	p.always(refuse(http.StatusNotFound, codes.Unimplemented, reason.UnknownMethod, nil), "server", "await", "addAndAwait", "watch", "progress")
	p.always(func(x *exchange) {
		for _, field := range []string{`"timeout"`, `"onlyKinds"`, `"results"`, `"errorParts"`} {
			if bytes.Contains(x.body, []byte(field)) {
				refuse(http.StatusBadRequest, codes.InvalidArgument, reason.InvalidRequest, nil)(x)
				return
			}
		}
		pass(x)
	}, "add", "poll", "complete", "fail")
}
