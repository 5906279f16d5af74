package conformance

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/values"
)

// acme has a name that cannot be that of a file.
const acme, acmeFile = ".acme/ü", "%2Eacme%2F%C3%BC"

// withTenants returns the settings for the tenants acme and globex.
func (s *scene) withTenants() settings {
	with := settings{valueKeys: oldKey, tenantKeys: s.TempDir(), store: s.TempDir(), refusePlain: "1"}
	s.setKeys(with, acmeFile, newKey)
	s.setKeys(with, "globex", "globex-1:"+strings.Repeat("I", 43)+"=")
	return with
}

func (s *scene) setKeys(with settings, file, keys string) {
	require.NoError(s, os.WriteFile(filepath.Join(with.tenantKeys, file), []byte(keys+"\n"), 0o600))
}

func echoFor(tenant string) task {
	return task{Kind: "echo", Payload: object{"value": secret}, FairnessKey: tenant}
}

func tenantIn(stored []byte) string {
	e, _ := envelope.Parse(stored)
	return e.Tenant
}

func TestTenants_eachLanguageReadsWhatTheOthersWrite(t *testing.T) {
	eachProducer(t, func(s *scene) {
		with := s.withTenants()
		s.worker(with)
		for _, l := range s.language.partners() {
			producer := (&scene{s.T, l, s.server, s.client}).adapter(with)
			for _, tenant := range []string{acme, "globex", ""} {
				id := producer.add(echoFor(tenant))
				require.JSONEq(s, s.json(secret), string(producer.do("await", id).Result), "from %s", l.name)
				require.Equal(s, []string{tenant, tenant}, []string{tenantIn(s.get(id).Payload), tenantIn(s.get(id).Result.Data)})
			}
		}
	})
}

func TestTenants_allValuesOfARunHaveItsTenant(t *testing.T) {
	each(t, func(s *scene) {
		_, err := s.client.Queues().Update(s.Context(), queue, switchyard.QueueConfig{KeepCompleted: time.Hour}, "keep_completed")
		require.NoError(s, err)
		with := s.withTenants()
		s.worker(with)
		producer := s.adapter(with)
		large := strings.Repeat(secret, 3000)
		// The child does not inherit the fairness key.
		x := s.draft(step("small", secret), step("large", large), gather("children", child("echo", object{"value": secret})), receive("signal"),
			object{"op": "message", "name": "next", "signals": []string{"note"}})
		first := s.draft(object{"op": "continue", "value": x.dir})
		x.id = producer.add(task{Kind: "script", Payload: object{"dir": first.dir}, FairnessKey: acme})
		require.Empty(s, producer.signal(x.id, "signal", secret).Error)
		producer.send(object{"op": "send", "id": x.id, "name": "note", "value": secret, "message_id": "1"})
		require.Empty(s, producer.receive().Error)
		require.JSONEq(s, s.json([]any{secret, large, []any{secret}, secret, []any{"note", secret}}), string(producer.do("await", x.id).Result))

		stored := [][]byte{s.get(x.id).Payload, s.get(x.id).Result.Data}
		journal, err := s.client.StepService().ListSteps(s.Context(), &v1.ListStepsRequest{Namespace: s.client.Namespace(), Queue: queue, Id: x.id})
		require.NoError(s, err)
		for _, step := range journal.GetSteps() {
			if step.GetValue() != nil {
				stored = append(stored, step.GetValue().GetPayload())
			}
			if step.GetType() == v1.StepType_STEP_TYPE_CHILD {
				stored = append(stored, s.get(step.GetTask().GetId()).Payload)
			}
		}
		require.GreaterOrEqual(s, len(stored), 8)
		for _, value := range stored {
			require.Equal(s, acme, tenantIn(value), "%.100s", value)
		}

		checkpoint := producer.add(task{Kind: "checkpoint", Payload: object{"value": secret}, FairnessKey: acme})
		require.JSONEq(s, s.json(secret), string(producer.do("await", checkpoint).Result))
	})
}

func TestTenants_aDestroyedKeyEndsItsTasksAndAMissingOneKeepsThemWaiting(t *testing.T) {
	each(t, func(s *scene) {
		with := s.withTenants()
		s.setKeys(with, "initech", newKey)
		producer := s.adapter(with)
		destroyed := producer.add(echoFor(acme))
		missing := producer.add(echoFor("initech"))
		intact := producer.add(echoFor("globex"))
		s.setKeys(with, acmeFile, "destroyed")
		require.NoError(s, os.Remove(filepath.Join(with.tenantKeys, "initech")))

		s.worker(with)
		require.Equal(s, switchyard.FailureKeyDestroyed, s.ends(destroyed, switchyard.TaskDead, 1).Failure.Type)
		s.ends(intact, switchyard.TaskCompleted, 1)
		waiting := s.until(missing, "has failed", func(task *switchyard.TaskInfo) bool { return task.Failure != nil })
		require.Equal(s, switchyard.FailureValueUnavailable, waiting.Failure.Type)
		require.Contains(s, s.adapter(with).try("add", echoFor(acme)).Error, "destroyed")

		s.setKeys(with, "initech", newKey)
		require.JSONEq(s, s.json(secret), string(producer.do("await", missing).Result))
	})
}

func TestTenants_aWorkerFindsAKeyThatIsNewerThanItsCache(t *testing.T) {
	each(t, func(s *scene) {
		with := s.withTenants()
		s.worker(with)
		s.ends(s.adapter(with).add(echoFor(acme)), switchyard.TaskCompleted, 1)
		s.setKeys(with, acmeFile, oldKey+","+newKey)
		s.ends(s.adapter(with).add(echoFor(acme)), switchyard.TaskCompleted, 1)
	})
}

func TestTenants_shareABatchButNoKey(t *testing.T) {
	each(t, func(s *scene) {
		with := s.withTenants()
		with.env = withBatches
		s.worker(with)
		producer := s.encryptingClient(with)
		tenants := map[string]string{}
		for _, tenant := range []string{acme, "globex", ""} {
			added, err := producer.Add(s.Context(), queue, switchyard.Task{Kind: "batch", Payload: []byte("{}"), JSON: true, FairnessKey: tenant})
			require.NoError(s, err)
			tenants[added.ID] = tenant
		}
		for id, tenant := range tenants {
			require.Equal(s, tenant, tenantIn(s.ends(id, switchyard.TaskCompleted, 1).Result.Data))
			task, err := producer.Get(s.Context(), queue, id)
			require.NoError(s, err)
			require.Equal(s, "3", task.Result.String())
		}
	})
}

// encryptingClient returns a client with the encryption of some settings.
func (s *scene) encryptingClient(with settings) *switchyard.Client {
	codec, err := values.Encryption(with.valueKeys, values.EncryptionOptions{Tenants: &values.Tenants{Keys: values.KeyDirectory(with.tenantKeys)}})
	require.NoError(s, err)
	client, err := switchyard.Dial(s.server.Addr, switchyard.WithNamespace(s.client.Namespace()), switchyard.WithAPIKey(s.server.Key),
		switchyard.WithValueCodecs(codec))
	require.NoError(s, err)
	s.Cleanup(func() { client.Close() })
	return client
}

func TestTenants_aResultCannotBeAddedAsAPayload(t *testing.T) {
	each(t, func(s *scene) {
		with := s.withTenants()
		s.worker(with)
		first := s.adapter(with).add(task{Kind: "echo", Payload: object{"value": object{"value": 1}}, FairnessKey: acme})
		result := s.ends(first, switchyard.TaskCompleted, 1).Result.Data
		added, err := s.client.Add(s.Context(), queue, switchyard.Task{Kind: "echo", Payload: result, JSON: true})
		require.NoError(s, err)
		failure := s.ends(added.ID, switchyard.TaskDead, 1).Failure
		require.Equal(s, switchyard.FailureInvalidEnvelope, failure.Type)
		require.Contains(s, failure.Message, "as a result, not as a payload")
	})
}
