package conformance

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/leaks"
)

const secret = "nobody-may-read-this"

var (
	oldKey  = "old:" + strings.Repeat("A", 43) + "="
	newKey  = "new:" + strings.Repeat("E", 43) + "="
	rotated = newKey + "," + oldKey
)

// startBy is start through an adapter, and so through its codecs.
func (x *script) startBy(producer *adapter) *script {
	x.id = producer.add(task{Kind: "script", Payload: object{"dir": x.dir}})
	return x
}

func (a *adapter) signal(id, name string, value any) reply {
	a.send(object{"op": "signal", "id": id, "name": name, "value": value})
	return a.receive()
}

func (a *adapter) stop() {
	a.terminate()
	require.Zero(a.s, a.exitCode())
}

func TestValues_eachLanguageReadsWhatTheOthersWrite(t *testing.T) {
	lookalike := []any{"$switchyard", object{"codecs": []string{"offload"}, "data": "AAAA"}}
	eachProducer(t, func(s *scene) {
		store := s.TempDir()
		s.worker(settings{valueKeys: rotated, store: store, refusePlain: "1"})
		for _, l := range s.language.partners() {
			producer := (&scene{s.T, l, s.server, s.client}).adapter(settings{valueKeys: oldKey + "," + newKey, store: store})
			for _, value := range []any{secret + " ü", strings.Repeat(secret, 75_000), lookalike} {
				id := producer.add(echo(value))
				require.JSONEq(s, s.json(value), string(producer.do("await", id).Result), "from %s", l.name)
				require.NoError(s, leaks.Check("the payload", s.get(id).Payload, secret))
				require.NoError(s, leaks.Check("the result", s.get(id).Result.Data, secret))
			}
		}
	})
}

func TestValues_areInNoRowBackupOrLog(t *testing.T) {
	each(t, func(s *scene) {
		server := harness.StartDev(s.T)
		client, err := switchyard.Dial(server.Addr, switchyard.WithTimeout(await.Limit))
		require.NoError(s, err)
		defer client.Close()
		_, err = client.Queues().Create(s.Context(), queue, switchyard.QueueConfig{KeepCompleted: time.Hour})
		require.NoError(s, err)
		s = &scene{s.T, s.language, server, client}
		with := settings{valueKeys: oldKey, store: s.TempDir(), refusePlain: "1"}
		s.worker(with)
		producer := s.adapter(with)
		payload := object{"value": secret}
		large := strings.Repeat(secret, 3000)

		x := s.draft(step("small", secret), step("large", large), gather("children", child("echo", payload)), receive("signal"),
			object{"op": "message", "name": "next", "signals": []string{"note"}})
		x.id = s.draft(object{"op": "continue", "value": x.dir}).startBy(producer).id
		require.Empty(s, producer.signal(x.id, "signal", secret).Error)
		producer.send(object{"op": "send", "id": x.id, "name": "note", "value": secret, "message_id": "1"})
		require.Empty(s, producer.receive().Error)
		require.JSONEq(s, s.json([]any{secret, large, []any{secret}, secret, []any{"note", secret}}), string(producer.do("await", x.id).Result))

		for _, item := range producer.try("add_many", task{Kind: "checkpoint", Payload: payload}, task{Kind: "nest", Payload: payload}).Items {
			require.JSONEq(s, s.json(secret), string(producer.do("await", item.ID).Result))
		}
		dead := producer.add(task{Kind: "fail", Payload: object{"type": "Declined", "message": "no"}, OnFailure: "mourn"})
		handler := s.ended(dead).FailureHandler.ID
		await.NoError(s, "the failure handler exists", func() error {
			_, err := client.Get(s.Context(), queue, handler)
			return err
		})
		var mourned struct{ Input struct{ Type string } }
		require.NoError(s, json.Unmarshal(producer.do("await", handler).Result, &mourned))
		require.Equal(s, "Declined", mourned.Input.Type)

		backups := s.TempDir()
		_, err = server.Run(s.Context(), "backup", "create", backups)
		require.NoError(s, err)
		rows, err := leaks.Backups(s.Context(), backups)
		require.NoError(s, err)
		require.NoError(s, leaks.Check("the backup", rows, secret, x.dir))
		files, err := leaks.Files(server.Dir, with.store)
		require.NoError(s, err)
		require.NoError(s, leaks.Check("the files and the log", append(files, server.Log()...), secret, x.dir))
	})
}

func TestValues_aRepeatedSignalIsRecognisedAcrossKeysAndLanguages(t *testing.T) {
	eachProducer(t, func(s *scene) {
		id := s.add("script", nil)
		require.Empty(s, s.adapter(settings{valueKeys: oldKey}).signal(id, "paid", object{"by": "Zoë"}).Error)
		for _, l := range s.language.partners() {
			sender := (&scene{s.T, l, s.server, s.client}).adapter(settings{valueKeys: rotated})
			require.Empty(s, sender.signal(id, "paid", object{"by": "Zoë"}).Error, l.name)
			require.Equal(s, reason.SignalExists, sender.signal(id, "paid", object{"by": "Ann"}).Reason, l.name)
		}
	})
}

func TestValues_reorderedChildrenKeepTheirResultsAcrossARotation(t *testing.T) {
	ann := child("echo", object{"value": "ann"})
	bob := child("echo", object{"value": "bob"})
	each(t, func(s *scene) {
		var scripts []*script
		for _, keys := range []string{"", oldKey} {
			worker := s.worker(settings{valueKeys: keys})
			x := s.script(gather("both", ann, bob), receive("go"))
			x.waitsAt("go")
			worker.stop()
			scripts = append(scripts, x)
		}
		s.worker(settings{valueKeys: rotated})
		reader := s.adapter(settings{valueKeys: rotated})
		for _, x := range scripts {
			x.deploy(gather("both", bob, ann), receive("go"))
			x.signal("go", 1)
			require.JSONEq(s, `[["bob", "ann"], 1]`, string(reader.do("await", x.id).Result))
		}
	})
}

func TestValues_aTaskWaitsForItsKey(t *testing.T) {
	each(t, func(s *scene) {
		producer := s.adapter(settings{valueKeys: newKey})
		id := producer.add(echo(secret))
		worker := s.worker(settings{valueKeys: oldKey})
		waiting := s.until(id, "is postponed", func(task *switchyard.TaskInfo) bool {
			return hasEnded(task) || (task.Attempt == 2 && task.RunAt.Sub(task.Attempts[1].EndedAt) >= 10*time.Second && task.State != switchyard.TaskLeased)
		})
		require.Equal(s, switchyard.FailureValueUnavailable, waiting.Failure.Type)
		require.Contains(s, waiting.Failure.Message, "new")
		worker.stop()
		_, err := s.client.Reschedule(s.Context(), queue, id, time.Time{})
		require.NoError(s, err)
		s.worker(settings{valueKeys: rotated})
		require.JSONEq(s, s.json(secret), string(producer.do("await", id).Result))
	})
}

func TestValues_forgedAndRefusedValuesReachNoHandler(t *testing.T) {
	each(t, func(s *scene) {
		s.worker(settings{valueKeys: oldKey, refusePlain: "1"})
		forger := s.adapter(settings{valueKeys: strings.Replace(newKey, "new", "old", 1)})
		for _, x := range []*script{s.draft(step("a", 1)).startBy(forger), s.script(step("a", 1))} {
			require.Equal(s, switchyard.FailureInvalidEnvelope, s.ends(x.id, switchyard.TaskDead, 1).Failure.Type)
			x.ran()
		}
	})
}

func TestValues_aStoreThatHangsIsNoTimeoutOfTheHandler(t *testing.T) {
	each(t, func(s *scene) {
		store := s.TempDir()
		name := strings.Repeat("0", 64)
		require.NoError(s, exec.Command("mkfifo", filepath.Join(store, name)).Run())
		reference := []any{"$switchyard", object{"codecs": []string{"offload"}, "data": []byte(name)}}
		s.worker(settings{store: store})
		id := s.add("echo", reference, switchyard.Task{JSON: true, Timeout: 4 * time.Second, MaxAttempts: switchyard.UnlimitedAttempts})
		s.until(id, "names the store", func(task *switchyard.TaskInfo) bool {
			return task.Failure != nil && task.Failure.Type == switchyard.FailureValueUnavailable
		})
	})
}

func TestValues_onlyAValueThatItsStoreHasLostEndsItsTask(t *testing.T) {
	large := strings.Repeat("x", 50_000)
	each(t, func(s *scene) {
		s = newScene(s.T, s.language, harness.StartDev(s.T, "--memory", "--test-clock"))
		with := settings{valueKeys: oldKey, store: filepath.Join(s.TempDir(), "values")}
		producer := s.adapter(with)
		worker := s.worker(with)
		stepValue := s.script(step("large", large), receive("go"))
		signal := s.script(receive("go"))
		parent := producer.add(echo(large))
		s.ends(parent, switchyard.TaskCompleted, 1)
		stepValue.waitsAt("go")
		signal.waitsAt("go")
		worker.stop()
		stepValue.signal("go", 1)
		require.Empty(s, producer.signal(signal.id, "go", large).Error)
		payload := producer.add(task{Kind: "echo", Payload: object{"value": large}, OnFailure: "alert"})
		dependent := s.add("gather", object{}, switchyard.Task{JSON: true, After: []switchyard.TaskRef{{Queue: queue, ID: parent}}})
		locked := s.adapter(settings{valueKeys: newKey}).add(echo(1))
		lost := []string{payload, stepValue.id, signal.id, dependent}

		advance := func(by string) {
			_, err := s.server.Run(s.Context(), "clock", "--advance", by)
			require.NoError(s, err)
		}
		// waits checks that each task is put off in its last attempt, at this age or later.
		waits := func(age time.Duration, ids ...string) {
			s.Helper()
			for _, id := range ids {
				task := s.until(id, "is put off", func(task *switchyard.TaskInfo) bool {
					putOff := task.Attempt == 2 && task.State != switchyard.TaskLeased && task.RunAt.Sub(task.Attempts[1].EndedAt) >= 10*time.Second
					return hasEnded(task) || (putOff && task.RunAt.Sub(task.AddedAt) >= age)
				})
				require.False(s, hasEnded(task), "%s: %+v", task.Kind, task.Failure)
			}
		}

		require.NoError(s, os.RemoveAll(with.store))
		require.NoError(s, os.Mkdir(with.store, 0o700))
		worker = s.worker(with)
		waits(0, lost...)
		worker.stop()

		require.NoError(s, os.Remove(with.store)) // Now it is down.
		advance("25h")
		s.worker(with)
		waits(25*time.Hour, append(lost, locked)...)

		require.NoError(s, os.Mkdir(with.store, 0o700))
		advance("10s")
		for _, id := range lost {
			task := s.ended(id)
			require.Equal(s, switchyard.TaskDead, task.State)
			require.Contains(s, task.LastError, "no longer has")
		}
		handler := s.get(payload).FailureHandler.ID
		await.NoError(s, "the failure handler exists", func() error {
			_, err := s.client.Get(s.Context(), queue, handler)
			return err
		})
		require.JSONEq(s, `"ValueUnavailable"`, string(producer.do("await", handler).Result))
	})
}
