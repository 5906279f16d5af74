package taskquery

import (
	"net/url"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRead_understandsWhatPeopleType(t *testing.T) {
	now := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	for text, want := range map[string]Condition{
		"kind email.send":                      {"kind", "email.send"},
		"Queue:mail":                           {"queue", "mail"},
		"fairness key acme":                    {"fairness-key", "acme"},
		"error has no route":                   {"error", "no route"},
		"payload has order 17":                 {"payload", "order 17"},
		"older than 1 h 30 min":                {"added-before", "2026-03-01T10:30:00Z"},
		"newer than 2 days":                    {"added-after", "2026-02-27T12:00:00Z"},
		"older than 1d12h":                     {"added-before", "2026-02-28T00:00:00Z"},
		"added after 2026-02-01 9:00":          {"added-after", "2026-02-01T09:00:00Z"},
		"Canceled":                             {"state", "cancelled"},
		"Dead":                                 {"state", "dead"},
		"tenant=acme":                          {"header", "tenant=acme"},
		"01A28426-2fb2-7328-9353-6e95df40b2d0": {"id", "01a28426-2fb2-7328-9353-6e95df40b2d0"},
		" keyboard is missing ":                {"text", "keyboard is missing"},
	} {
		got, _ := Read(text, now)
		require.Equal(t, want, got, text)
	}
}

func TestQuery_survivesTheWayThroughAFilter(t *testing.T) {
	values, err := url.ParseQuery("state=dead&state=retrying&kind=a&header=h=1&header=i&key=k&fairness-key=f&added-after=2026-03-01T10:00:00Z&" +
		"added-before=2026-03-02T10:00:00Z&min-attempts=1&max-attempts=0&payload=p&error=oops&error-group=0123456789ab")
	require.NoError(t, err)
	f, err := Parse(values).Filter()
	require.NoError(t, err)
	require.Equal(t, values, Of(f).Values())
}

func TestFilter_readsTypedValuesLikeCleanOnes(t *testing.T) {
	f, err := Query{{"state", "Ready, DEAD"}, {"min-attempts", "010"}, {"silent-for", "1d"}}.Filter()
	require.NoError(t, err)
	require.Equal(t, "state ready, state dead, min attempts 10, silent for 24h0m0s", Of(f).String())
}

func TestFilter_neverDropsAConditionThatItCannotRead(t *testing.T) {
	for _, q := range []Query{{{"state", "daed"}}, {{"added-before", "noon"}}, {{"min-attempts", "-1"}}, {{"header", "a=1"}, {"header", "a=2"}}} {
		_, err := q.Filter()
		require.Error(t, err, q)
	}
}

func TestCommand_isSafeToPaste(t *testing.T) {
	q := Query{{"queue", "mail"}, {"key", "a\x03\nrm '"}, {"error", "it's $(x)"}, {"payload", "p"}}
	require.Equal(t, `switchyard task list mail --namespace shop --key $'a\x03\x0arm \x27' --error 'it'\''s $(x)' --payload-contains p`, q.Command("shop"))
}

func FuzzRead(f *testing.F) {
	f.Add("older than 65535d")
	f.Add("header \xff=")
	f.Fuzz(func(t *testing.T, text string) {
		c, _ := Read(text, time.Unix(0, 0))
		q := Query{}.With(c.Name, c.Value)
		require.ElementsMatch(t, q, Parse(q.Values()))
		_, _ = q.Filter()
	})
}
