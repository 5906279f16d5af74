package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/server"
)

// Exit codes. docs/reference/cli.md and the help text of the root command list them.
const (
	ExitOK          = 0
	ExitFailed      = 1
	ExitUsage       = 2
	ExitNotFound    = 3
	ExitRefused     = 4
	ExitUnavailable = 5
	ExitPartly      = 6
	ExitStore       = 7
	ExitAttempts    = 8
	ExitInterrupted = 130
)

// ExitError is an error with an exit code. Without an inner error it prints nothing.
type ExitError struct {
	Code int
	Err  error
}

func (e *ExitError) Error() string {
	if e.Err == nil {
		return fmt.Sprintf("exit code %d", e.Code)
	}
	return e.Err.Error()
}

func (e *ExitError) Unwrap() error { return e.Err }

// Usagef returns a usage error.
func Usagef(format string, args ...any) error {
	return Exitf(ExitUsage, format, args...)
}

// UsageOf returns a usage error that points to the command's help.
func UsageOf(c *cobra.Command, err error) error {
	return Usagef("%w; see: %s --help", err, c.CommandPath())
}

// Finish prints err, if any, as one line and returns the exit code.
func (a *App) Finish(err error) int {
	code, text := a.Explain(err)
	if text != "" {
		text = strings.TrimPrefix(strings.TrimSpace(text), "switchyard: ")
		fmt.Fprintln(a.Stderr, "switchyard: "+Printable(strings.ReplaceAll(Redact(text), "\n", " "), Unlimited))
	}
	return code
}

// Explain turns an error into an exit code and a sentence that says what to do.
func (a *App) Explain(err error) (code int, text string) {
	if err == nil {
		return ExitOK, ""
	}
	if exit, ok := errors.AsType[*ExitError](err); ok {
		if exit.Err == nil {
			return exit.Code, ""
		}
		return exit.Code, err.Error()
	}
	if !fromServer(err) {
		return ExitFailed, err.Error()
	}
	e := reason.From(err)
	switch answer := proxyAnswer(e); {
	case answer != "":
		return CodeOf(e.Code()), fmt.Sprintf("a proxy or another web server at %s answered in place of Switchyard, with HTTP %s; %s", a.Address, answer, proxyHint(answer))
	case unreachable(e):
		text = fmt.Sprintf("cannot reach a server at %s: %s", a.Address, cmp.Or(a.certificateProblem(), dialProblem(e.Message())))
		if a.Getenv("SWITCHYARD_ADDRESS") == "" && a.Address == server.DefaultListen { // probably a first run
			text += "; start one with: switchyard dev"
		}
		return ExitUnavailable, text
	case e.Reason() == reason.DeadlineExceeded:
		return ExitUnavailable, fmt.Sprintf("the server at %s did not respond within %v; raise --timeout, or check its health with: %s", a.Address, a.Timeout, a.ServerCommand("shard info"))
	case e.Reason() == reason.RequestCancelled:
		return ExitInterrupted, "interrupted"
	case e.Reason() == reason.StorageFailed:
		return ExitStore, e.Error()
	}
	text = e.Error()
	if hint := a.hint(e); hint != "" {
		text += "; " + hint
	}
	if e.Reason() == reason.QueueFull || e.Reason() == reason.QuotaExceeded && reason.RetryAfter(e) == 0 {
		return ExitRefused, text
	}
	return CodeOf(e.Code()), text
}

// fromServer reports whether err is the result of an rpc.
func fromServer(err error) bool {
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) || reason.Of(err) != "" {
		return true
	}
	_, ok := status.FromError(err)
	return ok
}

func CodeOf(c codes.Code) int {
	switch c {
	case codes.OK:
		return ExitOK
	case codes.InvalidArgument, codes.OutOfRange:
		return ExitUsage
	case codes.NotFound:
		return ExitNotFound
	case codes.AlreadyExists, codes.FailedPrecondition, codes.PermissionDenied, codes.Unauthenticated, codes.Aborted:
		return ExitRefused
	case codes.Unavailable, codes.DeadlineExceeded, codes.ResourceExhausted:
		return ExitUnavailable
	case codes.Canceled:
		return ExitInterrupted
	}
	return ExitFailed
}

// hint suggests a command that fixes an error.
func (a *App) hint(e *reason.Error) string {
	queue := cmp.Or(e.Meta()["queue"], "QUEUE")
	switch e.Reason() {
	case reason.Unauthenticated:
		return "set SWITCHYARD_API_KEY, or use a --profile that has a key"
	case reason.QueueNotFound:
		if near := a.nearestQueue(queue); near != "" {
			return fmt.Sprintf("did you mean %q?", near)
		}
		return "create it with: " + a.Command("queue create", queue)
	case reason.QueueAlreadyExists:
		return "change it with: " + a.Command("queue update", queue)
	case reason.QueueNotEmpty:
		// Force would mix up the tasks that are on their way to the queue.
		if e.Meta()["moving"] != "" {
			return "see the move with: " + a.Command("operation list")
		}
		return "delete its tasks too with: " + a.Command("queue delete --force", queue)
	case reason.LimitNotFound:
		return "see: " + a.Command("limit list")
	case reason.LimitInUse:
		return "do that with: " + a.Command("queue update", queue, "--reset", "limit")
	case reason.QueueNotPaused:
		return "pause it with: " + a.Command("queue pause", queue)
	case reason.TooManyOperations:
		if id := e.Meta()["operation"]; id != "" {
			return "wait for it with: " + a.Command("operation get", queue, id, "--wait")
		}
	case reason.QuotaExceeded:
		return "see: " + a.ServerCommand("namespace describe", a.Namespace)
	case reason.NoMajority:
		return "see: " + a.ServerCommand("shard info")
	}
	return ""
}

// unreachable reports whether gRPC failed to connect. gRPC exposes that only in the status message.
func unreachable(e *reason.Error) bool {
	if e.Reason() != reason.NotReady && e.Reason() != reason.DeadlineExceeded {
		return false // a server responded
	}
	switch e.Code() {
	case codes.Unavailable, codes.DeadlineExceeded:
		return strings.Contains(e.Message(), "connection error") || strings.Contains(e.Message(), "name resolver error") ||
			strings.Contains(e.Message(), "error reading from server") || strings.HasPrefix(e.Message(), "write tcp ")
	}
	return false
}

// httpStatus finds the status of an answer that is not gRPC. gRPC exposes it only in its message, followed by the whole page.
var httpStatus = regexp.MustCompile(`unexpected HTTP status code received from server: (\d{3} \([^)]*\))`)

// proxyAnswer returns a status such as "502 (Bad Gateway)" if something other than a node has answered.
func proxyAnswer(e *reason.Error) string {
	switch m := httpStatus.FindStringSubmatch(e.Message()); e.Reason() {
	case reason.NotReady, reason.Internal, reason.UnknownMethod: // what an error without a reason gets
		if m != nil {
			return m[1]
		}
	}
	return ""
}

func proxyHint(answer string) string {
	switch answer[:3] {
	case "502", "503", "504":
		return "check that a node runs behind it, and that it passes gRPC on"
	case "401", "403", "413", "429":
		return "check its rules and limits"
	}
	return "check the address, and that it passes gRPC on (in nginx, with grpc_pass)"
}

// dialProblem cuts gRPC's nested connection errors down to their cause.
func dialProblem(text string) string {
	for _, before := range []string{"desc = ", "while dialing: ", "connect: ", "lookup "} {
		if i := strings.LastIndex(text, before); i >= 0 {
			text = text[i+len(before):]
		}
	}
	if strings.Contains(text, "error reading server preface") {
		return "it closed the connection (if it uses TLS, use https:// or --ca; if it is a proxy, it must pass gRPC on, in nginx with http2 and grpc_pass)"
	}
	if strings.Contains(text, "no application protocol") || strings.Contains(text, "missing selected ALPN property") {
		return "it does not offer HTTP/2 (if it is a proxy, it must pass gRPC on, in nginx with http2 and grpc_pass)"
	}
	return strings.Trim(text, `"`)
}

// Exitf returns an error with an exit code.
func Exitf(code int, format string, args ...any) error {
	return &ExitError{Code: code, Err: fmt.Errorf(format, args...)}
}
