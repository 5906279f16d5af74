package gateway

import (
	"io"
	"net/url"
	"slices"
	"strings"
	"testing"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// TestHTTP_parametersOfTheURLCount: a redrive of one task by ?ids= must not redrive all of them because it has no body.
func TestHTTP_parametersOfTheURLCount(t *testing.T) {
	for name, c := range map[string]struct {
		query, body string
		ids         []string
		limit       int64
		fails       bool
	}{
		"in the URL":          {"ids=a&ids=b&limit=5", "", []string{"a", "b"}, 5, false},
		"not a JSON number":   {"limit=%2B05", "", nil, 5, false},
		"in the body":         {"", `{"ids":["a"]}`, []string{"a"}, 0, false},
		"in both, each once":  {"limit=5", `{"ids":["a"]}`, []string{"a"}, 5, false},
		"twice":               {"ids=b", `{"ids":["a"]}`, nil, 0, true},
		"one that is unknown": {"id=a", "", nil, 0, true},
		"another queue":       {"", `{"queue":"p","ids":["a"]}`, nil, 0, true},
		"the same queue":      {"", `{"queue":"q","ids":["a"]}`, []string{"a"}, 0, false},
	} {
		t.Run(name, func(t *testing.T) {
			query, err := url.ParseQuery(c.query)
			if err != nil {
				t.Fatal(err)
			}
			var m v1.RedriveDeadTasksRequest
			err = jsonMarshaler{}.NewDecoder(&requestBody{ReadCloser: io.NopCloser(strings.NewReader(c.body)), query: query, path: map[string]string{"queue": "q"}}).Decode(&m)
			if failed := err != nil && err != io.EOF; failed != c.fails {
				t.Fatalf("error %v", err)
			}
			if !c.fails && (!slices.Equal(m.GetIds(), c.ids) || m.GetLimit() != c.limit) {
				t.Errorf("got %v", &m)
			}
		})
	}
}

func TestHTTP_patchChangesWhatItNamesAndNothingElse(t *testing.T) {
	for name, c := range map[string]struct {
		query, body string
		mask        []string // nil: an error
	}{
		"one setting":                {"", `{"config":{"maxAttempts":7}}`, []string{"max_attempts"}},
		"back to the default":        {"", `{"config":{"max_attempts":0,"leaseTime":null}}`, []string{"lease_time", "max_attempts"}},
		"a part of a setting":        {"", `{"config":{"retry":{"maxBackoff":"5s"}}}`, []string{"retry.max_backoff"}},
		"an empty setting":           {"", `{"config":{"retry":{},"fairnessKeys":[{"key":"a"}]}}`, []string{"fairness_keys"}},
		"a whole setting reset":      {"", `{"config":{"retry":null}}`, []string{"retry"}},
		"with a mask":                {"", `{"config":{"maxAttempts":7},"updateMask":"maxAttempts,leaseTime"}`, []string{"max_attempts", "lease_time"}},
		"with a mask in the URL":     {"updateMask=retry", `{"config":{"retry":{"maxBackoff":"5s"}}}`, []string{"retry"}},
		"with both spellings":        {"updateMask=maxAttempts,lease_time", `{"config":{"maxAttempts":7}}`, []string{"max_attempts", "lease_time"}},
		"more than the mask":         {"updateMask=maxAttempts", `{"config":{"maxAttempts":7,"leaseTime":"5s"}}`, nil},
		"nothing":                    {"", `{"config":{}}`, nil},
		"nothing at all":             {"", ``, nil},
		"a setting it has not":       {"", `{"config":{"maxAttempt":7}}`, nil},
		"a setting in the URL alone": {"config.maxAttempts=7", ``, []string{"max_attempts"}},
		"settings in both places":    {"config.maxAttempts=7", `{"config":{"leaseTime":"5s"}}`, nil},
	} {
		t.Run(name, func(t *testing.T) {
			query, err := url.ParseQuery(c.query)
			if err != nil {
				t.Fatal(err)
			}
			var m v1.UpdateQueueRequest
			err = jsonMarshaler{}.NewDecoder(&requestBody{ReadCloser: io.NopCloser(strings.NewReader(c.body)), query: query}).Decode(&m)
			if failed := err != nil && err != io.EOF; failed != (c.mask == nil) {
				t.Fatalf("error %v", err)
			}
			if c.mask != nil && !slices.Equal(m.GetUpdateMask().GetPaths(), c.mask) {
				t.Errorf("got %v", m.GetUpdateMask())
			}
		})
	}
}
