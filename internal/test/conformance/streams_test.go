package conformance

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
)

// private is what no test stores unencrypted.
const private = "quince-4111-é"

func write(stream string, value any) object {
	return object{"op": "write", "name": stream, "value": value}
}

func within(ops ...object) object { return object{"ops": ops} }

func (a *adapter) follow(id, stream string, cursor int) reply {
	a.send(object{"op": "stream", "id": id, "name": stream, "cursor": cursor})
	return a.receive()
}

func TestStreams_aReaderLearnsOfRestartsAndOfNothingElse(t *testing.T) {
	each(t, func(s *scene) {
		s.worker(settings{})
		reader := s.adapter(settings{})
		twice := object{"attempts": 2}
		x := s.script(
			step("first", nil, within(write("answer", "a"), say("noise"), write("other", 1), write("answer", ""))),
			catch(step("second", nil, twice, ordinary, within(write("answer", object{"b": nil})))),
			nap("nap", 0.01),
			step("third", nil, within(write("answer", nil))))
		require.JSONEq(s, `[[1,"a","first",false], [2,"","first",false], [3,{"b":null},"second",false], [4,{"b":null},"second",true], [5,null,"third",false]]`,
			string(reader.follow(x.id, "answer", 0).Result))
		require.JSONEq(s, `[[4,{"b":null},"second",true], [5,null,"third",false]]`, string(reader.follow(x.id, "answer", 3).Result))
		require.JSONEq(s, `[[1,1,"first",false]]`, string(reader.follow(x.id, "other", -1).Result))
		require.Equal(s, "INVALID_REQUEST", reader.follow(x.id, "answer", 6).Reason)

		once := switchyard.Task{MaxAttempts: 1}
		tooLarge := s.draft(write("answer", strings.Repeat("x", api.MaxStreamWriteBytes))).start(once)
		require.Contains(s, s.ends(tooLarge.id, switchyard.TaskDead, 1).LastError, "write it in parts")

		// Only the server can refuse the last write, by when the handler has returned.
		var writes []object
		for i := range api.MaxStreams + 1 {
			writes = append(writes, write(fmt.Sprint(i), i))
		}
		tooMany := s.draft(writes...).start(once)
		require.Contains(s, s.ends(tooMany.id, switchyard.TaskDead, 1).LastError, "at most 16 streams")
	})
}

func TestStreams_withEverythingEncryptedEachLanguageReadsWhatNoFileHas(t *testing.T) {
	dir := t.TempDir()
	start := sync.OnceValues(func() (*harness.Node, error) {
		node, err := harness.NewNode(shared.Program, dir, "dev", "--exit-with-parent", "--data", "data")
		if err != nil {
			return nil, err
		}
		t.Cleanup(node.Close)
		return node, node.Start(t.Context())
	})
	each(t, func(s *scene) {
		onDisk, err := start()
		require.NoError(s, err)
		s = newScene(s.T, s.language, onDisk)
		with := s.withTenants()
		with.encodeTexts = "1"
		worker := s.worker(with)
		producer := s.adapter(with)
		// Other values of that size are offloaded, and a line or an error is cut.
		large := strings.Repeat(private, 4000)
		failure := object{"type": "Declined", "message": private, "details": object{"card": private}}
		x := s.draft(say(private), say(large), step("answer", nil, within(write("answer", private), write("answer", large))),
			gather("children", child("fail", failure)))
		x.id = producer.add(task{Kind: "script", Payload: object{"dir": x.dir}, FairnessKey: acme})
		thrown := producer.add(task{Kind: "fail", Payload: object{"type": "Declined", "message": large}, FairnessKey: acme, OnFailure: "mourn"})

		for _, l := range s.language.partners() {
			reader := producer
			if l.name != s.language.name {
				reader = (&scene{s.T, l, s.server, s.client}).adapter(with)
			}
			require.JSONEq(s, s.json([]any{[]any{1, private, "answer", false}, []any{2, large, "answer", false}}), string(reader.follow(x.id, "answer", 0).Result), l.name)
			lines := reader.do("log", x.id).Lines
			require.Equal(s, private, lines[0], l.name)
			require.Contains(s, lines[1], private+private, l.name)
			passedOn := string(reader.do("await", x.id).Failure)
			require.Contains(s, passedOn, "child fail", l.name)
			require.Equal(s, 2, strings.Count(passedOn, "quince"), "%s has the message and the details in %s", l.name, passedOn)
			require.Contains(s, string(reader.do("await", thrown).Failure), "quince", l.name)
		}
		handler := s.until(thrown, "has a failure handler", func(task *switchyard.TaskInfo) bool { return task.FailureHandler.ID != "" }).FailureHandler.ID
		s.ends(handler, switchyard.TaskCompleted, 1)
		require.Regexp(s, `"message": ?"quince`, string(producer.do("await", handler).Result))

		keyless := s.adapter(settings{})
		require.NotEmpty(s, keyless.follow(x.id, "answer", 0).Error)
		require.Contains(s, keyless.do("log", x.id).Lines[0], "(encrypted")
		require.Equal(s, "Declined: (encrypted)", s.get(thrown).LastError)
		require.Equal(s, acme, tenantIn(s.get(thrown).Failure.Details.Data))
		page, err := s.client.StepService().ReadStream(s.Context(), &v1.ReadStreamRequest{Namespace: s.client.Namespace(), Queue: queue, Id: x.id, Stream: "answer", Cursor: 1})
		require.NoError(s, err)
		require.Equal(s, acme, tenantIn(page.GetEntries()[0].GetValue().GetPayload()))
		require.Greater(s, len(page.GetEntries()[0].GetValue().GetPayload()), len(large), "it is not offloaded")

		require.Contains(s, worker.Log(), "Declined: (encrypted)")
		require.NotContains(s, worker.Log(), "quince")
		require.True(s, anyFileHas(s.server.Dir, "Declined: (encrypted)"))
		require.False(s, anyFileHas(s.server.Dir, "quince"))
	})
}

func anyFileHas(dir, text string) (found bool) {
	_ = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
		data, _ := os.ReadFile(path) // The server removes files meanwhile.
		found = found || strings.Contains(string(data), text)
		return nil
	})
	return found
}
