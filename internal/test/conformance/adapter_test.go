package conformance

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
)

// settings are those of an adapter. By default it goes straight to the server, and nothing times out. Times are in seconds.
type settings struct {
	address, key                           string
	timeout, slots, stopTimeout, killAfter int
	// These set its value codecs.
	valueKeys, tenantKeys, store, refusePlain, encodeTexts string
	// env overrides its environment.
	env []string
}

type task struct {
	Kind        string `json:"kind"`
	Payload     any    `json:"payload"`
	Timeout     int    `json:"timeout,omitzero"`
	OnFailure   string `json:"on_failure,omitzero"`
	FairnessKey string `json:"fairness_key,omitzero"`
}

func echo(value any) task { return task{Kind: "echo", Payload: object{"value": value}} }

type reply struct {
	ID, State       string
	Items           []reply
	Lines           []string
	Count           int
	Counts          map[string]int
	Result, Failure json.RawMessage
	// Error is the text of what the SDK has raised or returned.
	Error, Reason string
}

// adapter is a process that uses the SDK of the scene's language.
type adapter struct {
	*harness.Process
	s       *scene
	in      io.Writer
	out     *os.File
	replies *json.Decoder
}

func (s *scene) adapter(with settings) *adapter {
	s.Helper()
	home := s.TempDir()
	command := s.language.command()
	cmd := harness.Command(context.Background(), command[0], command[1:]...)
	cmd.Env = slices.Concat(cmd.Env, s.language.env, []string{
		"HOME=" + home, "XDG_RUNTIME_DIR=" + home,
		"SWITCHYARD_ADDRESS=" + cmp.Or(with.address, s.server.Addr),
		"SWITCHYARD_API_KEY=" + cmp.Or(with.key, s.server.Key),
		"SWITCHYARD_NAMESPACE=" + s.client.Namespace(),
		"CONFORMANCE_KEYS=" + with.valueKeys,
		"CONFORMANCE_TENANT_KEYS=" + with.tenantKeys,
		"CONFORMANCE_STORE=" + with.store,
		"CONFORMANCE_REFUSE_PLAIN=" + with.refusePlain,
		"CONFORMANCE_ENCODE_TEXTS=" + with.encodeTexts,
		fmt.Sprint("CONFORMANCE_TIMEOUT=", cmp.Or(with.timeout, int(await.Limit.Seconds()))),
	}, with.env)
	in, err := cmd.StdinPipe()
	require.NoError(s, err)
	out, theirs, err := os.Pipe()
	require.NoError(s, err)
	defer theirs.Close()
	log, err := os.Create(filepath.Join(home, "log"))
	require.NoError(s, err)
	// Output to what is not a file goes through a pipe. So the adapter has ended only when all children that inherited
	// the pipe have too, and the harness cannot hide one that stays by killing it.
	cmd.Stdout = theirs
	cmd.Stderr = struct{ io.Writer }{log}
	p, err := harness.Spawn(cmd, log.Name())
	require.NoError(s, err)
	s.Cleanup(func() {
		p.Kill()
		out.Close()
		log.Close()
		if s.Failed() {
			s.Logf("an adapter for %s said:\n%s", s.language.name, p.Log())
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
	require.NoError(a.s, a.Signal(syscall.SIGTERM))
}

func (a *adapter) exitCode() int {
	a.s.Helper()
	code, err := a.Wait(await.Limit)
	require.NoError(a.s, err, "the adapter or one of its children has not ended")
	return code
}

// end signals the adapter alone, and reports whether it and its children are gone in time.
func (a *adapter) end(signal os.Signal) bool {
	_, err := a.Stop(signal, await.Limit)
	return err == nil
}

func exists(pid string) bool {
	n, _ := strconv.Atoi(pid)
	p, err := os.FindProcess(n)
	if err != nil {
		return false
	}
	defer p.Release()
	return p.Signal(syscall.Signal(0)) == nil
}
