package conformance

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"syscall"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// settings are those of an adapter. By default it goes straight to the server, and nothing times out. Times are in seconds.
type settings struct {
	address, key                           string
	timeout, slots, stopTimeout, killAfter int
}

type task struct {
	Kind    string `json:"kind"`
	Payload any    `json:"payload"`
	Timeout int    `json:"timeout,omitzero"`
}

func echo(value any) task { return task{Kind: "echo", Payload: object{"value": value}} }

type reply struct {
	ID, State       string
	Items           []reply
	Result, Failure json.RawMessage
	// Error is the text of what the SDK has raised or returned.
	Error, Reason string
}

// adapter is a process that uses the SDK of the scene's language.
type adapter struct {
	*process
	s       *scene
	in      io.Writer
	out     *os.File
	replies *json.Decoder
}

func (s *scene) adapter(with settings) *adapter {
	s.Helper()
	p := newProcess(s.TempDir(), s.language.command(), append([]string{
		"SWITCHYARD_ADDRESS=" + cmp.Or(with.address, s.server.address),
		"SWITCHYARD_API_KEY=" + cmp.Or(with.key, s.server.key),
		"SWITCHYARD_NAMESPACE=" + s.client.Namespace(),
		fmt.Sprint("CONFORMANCE_TIMEOUT=", cmp.Or(with.timeout, int(await.Limit.Seconds()))),
	}, s.language.env...)...)
	in, err := p.cmd.StdinPipe()
	require.NoError(s, err)
	out, theirs, err := os.Pipe()
	require.NoError(s, err)
	defer theirs.Close()
	p.cmd.Stdout = theirs
	require.NoError(s, p.start())
	s.Cleanup(func() {
		p.end(os.Kill)
		out.Close()
		if s.Failed() {
			s.Logf("an adapter for %s said:\n%s", s.language.name, p.said())
		}
	})
	return &adapter{p, s, in, out, json.NewDecoder(out)}
}

func (s *scene) worker(with settings) *adapter {
	s.Helper()
	if _, lacks := s.language.lacks[works]; lacks {
		s = &scene{s.T, languages[0], s.server, s.client}
	}
	a := s.adapter(with)
	a.send(object{"op": "work", "slots": cmp.Or(with.slots, 4), "stop_timeout": cmp.Or(with.stopTimeout, 3600), "kill_after": cmp.Or(with.killAfter, 3600)})
	return a
}

func (a *adapter) send(command object) {
	a.s.Helper()
	require.NoError(a.s, json.NewEncoder(a.in).Encode(command))
}

func (a *adapter) receive() (r reply) {
	a.s.Helper()
	require.NoError(a.s, a.out.SetReadDeadline(time.Now().Add(await.Limit)))
	require.NoError(a.s, a.replies.Decode(&r), "the adapter has not answered")
	return r
}

func (a *adapter) try(op string, tasks ...task) reply {
	a.s.Helper()
	a.send(object{"op": op, "tasks": tasks})
	return a.receive()
}

func (a *adapter) add(t task) (id string) {
	a.s.Helper()
	r := a.try("add", t)
	require.Empty(a.s, r.Error)
	return r.ID
}

// do awaits or cancels a task.
func (a *adapter) do(op, id string) reply {
	a.s.Helper()
	a.send(object{"op": op, "id": id})
	r := a.receive()
	require.Empty(a.s, r.Error)
	return r
}

func (a *adapter) terminate() {
	a.s.Helper()
	require.NoError(a.s, a.cmd.Process.Signal(syscall.SIGTERM))
}

func (a *adapter) exitCode() int {
	a.s.Helper()
	await.True(a.s, "the adapter and its children have ended", a.ended)
	return a.cmd.ProcessState.ExitCode()
}
