package search

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/diagnose/errorgroup"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

var clock = Clock{Now: 1000, Drift: 100}

// tasks returns one task of each sort, by name.
func tasks() map[string]*rows.Found {
	type state = rows.StoredTask
	letter := []rows.Header{{Key: api.HeaderDeadLetter, Value: "true"}, {Key: api.HeaderLastError, Value: "Timeout after 7 s"}}
	all := map[string]*rows.Found{
		"ready":    {StoredTask: state{Seq: 1, AddedAt: 10}, Body: rows.Body{Kind: "mail", FairKey: "acme", Headers: []rows.Header{{Key: "to", Value: "ann"}}}},
		"delayed":  {StoredTask: state{Seq: 2, AddedAt: 20, State: rows.StoredScheduled, At: 2000}},
		"due":      {StoredTask: state{Seq: 3, AddedAt: 30, State: rows.StoredScheduled, At: 900 + rows.OwnTime, Attempt: 1}, LastError: "refused"},
		"retrying": {StoredTask: state{Seq: 4, AddedAt: 40, State: rows.StoredScheduled, At: 901 + rows.OwnTime, Attempt: 2}, LastError: "Timeout after 5 s"},
		"leased":   {StoredTask: state{Seq: 5, AddedAt: 50, State: rows.StoredLeased, Attempt: 1}, Identity: "w1", RenewedAt: 600},
		"held":     {StoredTask: state{Seq: 6, AddedAt: 60, State: rows.StoredHeld}, Body: rows.Body{Constraints: &rows.Constraints{Key: "k"}}},
		"dead":     {StoredTask: state{Seq: 7, AddedAt: 70, State: rows.StoredDead, Attempt: 3}, LastError: "broken"},
		"letter":   {StoredTask: state{Seq: 8, AddedAt: 80}, Body: rows.Body{Headers: letter}},
		"retried letter": {StoredTask: state{Seq: 9, AddedAt: 90, State: rows.StoredScheduled, At: 901 + rows.OwnTime, Attempt: 1},
			Body: rows.Body{Headers: letter}, LastError: "refused"},
		"expired":   {StoredTask: state{Seq: 10, AddedAt: 100}, Body: rows.Body{ExpiresAt: 1000}},
		"cancelled": {StoredTask: state{Seq: 11, AddedAt: 110}, Gone: true, Ended: rows.EndingCancelled},
	}
	for _, f := range all {
		f.Size = len(f.Body.Append(nil))
	}
	return all
}

func TestFilter_selects(t *testing.T) {
	timeouts := errorgroup.Parse("Timeout after 1 s").ID()
	for name, c := range map[string]struct {
		filter Filter
		want   []string
	}{
		"all that can still run": {Filter{}, []string{"ready", "delayed", "due", "retrying", "leased", "held", "dead", "letter", "retried letter"}},
		"ready":                  {Filter{States: 1 << Ready}, []string{"ready", "due", "letter"}},
		"delayed":                {Filter{States: 1 << Delayed}, []string{"delayed"}},
		"retrying":               {Filter{States: 1 << Retrying}, []string{"retrying", "retried letter"}},
		"ended":                  {Filter{States: Ended}, []string{"cancelled"}},
		"dead":                   {Filter{States: 1 << Dead}, []string{"dead"}},
		"dead with letters":      {Filter{States: 1 << Dead, DeadLetters: true}, []string{"dead", "letter"}},
		"error":                  {Filter{Error: "timeout"}, []string{"retrying"}},
		"error with letters":     {Filter{Error: "timeout", DeadLetters: true}, []string{"retrying", "letter"}},
		"error group":            {Filter{ErrorGroup: timeouts, DeadLetters: true}, []string{"retrying", "letter"}},
		"kind":                   {Filter{Kinds: []string{"sms", "mail"}}, []string{"ready"}},
		"any value of a header":  {Filter{Headers: []rows.Header{{Key: "to"}}}, []string{"ready"}},
		"another value":          {Filter{Headers: []rows.Header{{Key: "to", Value: "bob"}}}, nil},
		"key":                    {Filter{Key: "k"}, []string{"held"}},
		"fairness key":           {Filter{FairKey: "acme"}, []string{"ready"}},
		"added":                  {Filter{AddedFrom: 20, AddedBefore: 40}, []string{"delayed", "due"}},
		"attempts":               {Filter{AttemptsFrom: 2, AttemptsBelow: 3}, []string{"retrying"}},
		"sequence number":        {Filter{BeforeSeq: 3}, []string{"ready", "delayed"}},
		"worker":                 {Filter{Workers: []string{"w1"}}, []string{"leased"}},
		"another worker":         {Filter{Workers: []string{"w2"}}, nil},
		"silent long enough":     {Filter{SilentFor: 300}, []string{"leased"}},
		"not silent long enough": {Filter{SilentFor: 301}, nil},
		"silent leases":          {Filter{Silent: true, SilentLeases: []uint64{4, 5}}, []string{"leased"}},
		"all conditions count":   {Filter{Kinds: []string{"mail"}, Key: "k"}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			var got []string
			for name, task := range tasks() {
				verdict, err := c.filter.Judge(task, clock)
				require.NoError(t, err)
				if verdict == Match {
					got = append(got, name)
				}
			}
			require.ElementsMatch(t, c.want, got)
		})
	}
}

func TestFilter_readsOnlyWhereMatchesCanBe(t *testing.T) {
	for name, c := range map[string]struct {
		filter Filter
		want   rows.Sources
	}{
		"dead":               {Filter{States: 1 << Dead}, rows.Sources{Dead: true}},
		"dead with letters":  {Filter{States: 1 << Dead, DeadLetters: true}, rows.Sources{Dead: true, Fresh: true, Scheduled: true, Held: true}},
		"error":              {Filter{Error: "x"}, rows.Sources{Scheduled: true, Leased: true, Dead: true, Held: true}},
		"error with letters": {Filter{Error: "x", DeadLetters: true}, rows.Sources{Fresh: true, Scheduled: true, Leased: true, Dead: true, Held: true}},
		"worker":             {Filter{Workers: []string{"w"}}, rows.Sources{Leased: true}},
		"ended":              {Filter{States: Ended}, rows.Sources{Ended: true, Kept: true}},
		"ended with a kind":  {Filter{States: Ended, Kinds: []string{"k"}}, rows.Sources{Kept: true}},
	} {
		require.Equal(t, c.want, c.filter.sources(), name)
	}
}

func TestFilter_neverMatchesTheTextOfAnEnvelope(t *testing.T) {
	sealed := func(codecs ...string) string { return string(envelope.Marshal(codecs, []byte("data"), nil)) }
	for name, c := range map[string]struct {
		payload string
		filter  Filter
		want    Verdict
	}{
		"encrypted":         {sealed(envelope.Encryption), Filter{Payload: "zgf0"}, Unreadable},
		"offloaded":         {sealed(envelope.Offload), Filter{Payload: "offload"}, Unreadable},
		"another codec":     {sealed("zstd"), Filter{Payload: "codecs"}, Unreadable},
		"verbatim":          {sealed(envelope.Encryption), Filter{Payload: "zgf0", Verbatim: true}, Unreadable},
		"without the text":  {sealed(envelope.Encryption), Filter{Payload: "ibm"}, Unreadable},
		"spaces and escape": {` [ "\u0024switchyard", {"data": "ibm", "codecs": []} ]`, Filter{Payload: "ibm"}, Unreadable},
		"another kind":      {sealed(envelope.Encryption), Filter{Payload: "zgf0", Kinds: []string{"sms"}}, Miss},
		"another state":     {sealed(envelope.Encryption), Filter{Payload: "zgf0", States: 1 << Dead}, Miss},
		"another step":      {sealed(envelope.Encryption), Filter{Payload: "zgf0", Step: "*"}, Miss},
		"no text":           {sealed(envelope.Encryption), Filter{Kinds: []string{"mail"}}, Match},
		"only similar":      {`["$switchyard","ibm"]`, Filter{Payload: "ibm"}, Match},
	} {
		task := tasks()["ready"]
		task.Body.Payload = []byte(c.payload)
		task.Size = len(task.Body.Append(nil))
		got, err := c.filter.Judge(task, clock)
		require.NoError(t, err)
		require.Equal(t, c.want, got, name)
	}
}
