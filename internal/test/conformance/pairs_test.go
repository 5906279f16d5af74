package conformance

import (
	"encoding/json"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
)

type fixtures struct {
	Values, Records, Failures []json.RawMessage
	// Lenient are payloads that every worker must read, though not every producer writes them.
	Lenient []struct{ Payload, Result json.RawMessage }
}

func readFixtures(t *testing.T) (f fixtures) {
	data, err := os.ReadFile("testdata/fixtures.json")
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(data, &f))
	return f
}

func TestPairs_agreeOnPayloadsResultsAndErrors(t *testing.T) {
	f := readFixtures(t)
	eachProducer(t, func(s *scene) {
		s.worker(settings{})
		for _, l := range s.language.partners() {
			s.Run("from "+l.name, func(t *testing.T) {
				s := &scene{t, l, s.server, s.client}
				producer := s.adapter(settings{})
				run := func(kind string, payload any) reply {
					id := producer.add(task{Kind: kind, Payload: payload})
					r, stored := producer.do("await", id), s.get(id)
					require.Equal(t, switchyard.FormatJSON, stored.Format)
					require.JSONEq(t, s.json(payload), string(stored.Payload))
					return r
				}
				for _, value := range f.Values {
					require.JSONEq(t, string(value), string(run("echo", object{"value": value}).Result))
				}
				for _, record := range f.Records {
					require.JSONEq(t, string(record), string(run("typed", object{"record": record}).Result))
				}
				for _, failure := range f.Failures {
					r := run("fail", failure)
					require.Equal(t, "dead", r.State)
					require.JSONEq(t, string(failure), string(r.Failure))
				}
			})
		}
	})
}

func TestWorker_readsUnmarkedJSONUnknownKeysAndNullLists(t *testing.T) {
	f := readFixtures(t)
	each(t, func(s *scene) {
		s.worker(settings{})
		for _, fixture := range f.Lenient {
			for _, marked := range []bool{true, false} {
				task := s.ends(s.add("typed", fixture.Payload, switchyard.Task{JSON: marked}), switchyard.TaskCompleted, 1)
				require.JSONEq(s, string(fixture.Result), string(task.Result.Data))
			}
		}
	})
}
