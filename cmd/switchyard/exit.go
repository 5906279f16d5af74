package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/redact"
)

// Exit codes. docs/cli.md and the help text of the root command list them.
const (
	exitOK          = 0
	exitFailed      = 1
	exitUsage       = 2
	exitNotFound    = 3
	exitRefused     = 4
	exitUnavailable = 5
	exitPartly      = 6
	exitStore       = 7
	exitAttempts    = 8
	exitInterrupted = 130
)

// exitError is an error with an exit code. Without an inner error it prints nothing.
type exitError struct {
	code int
	err  error
}

func (e *exitError) Error() string {
	if e.err == nil {
		return fmt.Sprintf("exit code %d", e.code)
	}
	return e.err.Error()
}

func (e *exitError) Unwrap() error { return e.err }

// usagef returns a usage error.
func usagef(format string, args ...any) error {
	return &exitError{code: exitUsage, err: fmt.Errorf(format, args...)}
}

// usageOf is usagef with a pointer to the command's help.
func usageOf(c *cobra.Command, err error) error {
	return usagef("%w; see: %s --help", err, c.CommandPath())
}

// finish prints err, if any, as one line and returns the exit code.
func (a *app) finish(err error) int {
	code, text := a.explain(err)
	if text != "" {
		text = strings.TrimPrefix(strings.TrimSpace(text), "switchyard: ")
		fmt.Fprintln(a.stderr, "switchyard: "+printable(strings.ReplaceAll(redact.String(text), "\n", " "), unlimited))
	}
	return code
}

// explain turns an error into an exit code and a sentence that says what to do.
func (a *app) explain(err error) (code int, text string) {
	if err == nil {
		return exitOK, ""
	}
	var exit *exitError
	if errors.As(err, &exit) {
		if exit.err == nil {
			return exit.code, ""
		}
		return exit.code, err.Error()
	}
	if !fromServer(err) {
		return exitFailed, err.Error()
	}
	e := reason.From(err)
	switch {
	case unreachable(e):
		text = fmt.Sprintf("cannot reach a server at %s: %s", a.address, cmp.Or(a.certificateProblem(), dialProblem(e.Message())))
		if a.getenv("SWITCHYARD_ADDRESS") == "" && a.address == defaultAddress() { // probably a first run
			text += "; start one with: switchyard dev"
		}
		return exitUnavailable, text
	case e.Reason() == reason.DeadlineExceeded:
		return exitUnavailable, fmt.Sprintf("the server at %s did not respond within %v; raise --timeout, or check its health with: %s", a.address, a.timeout, a.serverCommand("shard info"))
	case e.Reason() == reason.RequestCancelled:
		return exitInterrupted, "interrupted"
	case e.Reason() == reason.StorageFailed:
		return exitStore, e.Error()
	}
	text = e.Error()
	if hint := a.hint(e); hint != "" {
		text += "; " + hint
	}
	if e.Reason() == reason.QueueFull || e.Reason() == reason.QuotaExceeded && reason.RetryAfter(e) == 0 {
		return exitRefused, text
	}
	return codeOf(e.Code()), text
}

// fromServer reports whether err is the result of an rpc.
func fromServer(err error) bool {
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) || reason.Of(err) != "" {
		return true
	}
	_, ok := status.FromError(err)
	return ok
}

func codeOf(c codes.Code) int {
	switch c {
	case codes.OK:
		return exitOK
	case codes.InvalidArgument, codes.OutOfRange:
		return exitUsage
	case codes.NotFound:
		return exitNotFound
	case codes.AlreadyExists, codes.FailedPrecondition, codes.PermissionDenied, codes.Unauthenticated, codes.Aborted:
		return exitRefused
	case codes.Unavailable, codes.DeadlineExceeded, codes.ResourceExhausted:
		return exitUnavailable
	case codes.Canceled:
		return exitInterrupted
	}
	return exitFailed
}

// hint suggests a command that fixes an error.
func (a *app) hint(e *reason.Error) string {
	queue := e.Meta()["queue"]
	if queue == "" {
		queue = "QUEUE"
	}
	switch e.Reason() {
	case reason.Unauthenticated:
		return "set SWITCHYARD_API_KEY, or use a --profile that has a key"
	case reason.QueueNotFound:
		return "create it with: " + a.command("queue create", queue)
	case reason.QueueAlreadyExists:
		return "change it with: " + a.command("queue update", queue)
	case reason.QueueNotEmpty:
		// Force would mix up the tasks that are on their way to the queue.
		if e.Meta()["moving"] != "" {
			return "see the move with: " + a.command("operation list")
		}
		return "delete its tasks too with: " + a.command("queue delete --force", queue)
	case reason.QueueNotPaused:
		return "pause it with: " + a.command("queue pause", queue)
	case reason.TooManyOperations:
		if id := e.Meta()["operation"]; id != "" {
			return "wait for it with: " + a.command("operation get", queue, id, "--wait")
		}
	case reason.QuotaExceeded:
		return "see: " + a.serverCommand("namespace describe", a.namespace)
	case reason.NoMajority:
		return "see: " + a.serverCommand("shard info")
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

// dialProblem cuts gRPC's nested connection errors down to their cause.
func dialProblem(text string) string {
	for _, before := range []string{"desc = ", "while dialing: ", "connect: ", "lookup "} {
		if i := strings.LastIndex(text, before); i >= 0 {
			text = text[i+len(before):]
		}
	}
	if strings.Contains(text, "error reading server preface") {
		return "it closed the connection (if it uses TLS, use https:// or --ca)"
	}
	return strings.Trim(text, `"`)
}
