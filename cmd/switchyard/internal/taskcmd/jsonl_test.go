package taskcmd

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/bulkadd"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
)

func readerWithoutFlags() taskReader {
	var defaults addFlags
	return newLineReader(&cli.App{}, &defaults, defaults.command(&cli.App{}).Flags().Changed).task
}

func TestAddItems_aTaskIsSentAfterThoseItWaitsFor(t *testing.T) {
	var items []bulkadd.Item
	for _, line := range []string{`{"id":"a"}`, `wrong`, `{"id":"b"}`, `{"id":"c","after":"A"}`, `{"id":"d","after":"b"}`, `{"id":"e","member_of":"d"}`} {
		items = append(items, bulkadd.Item{Data: []byte(line)})
	}
	var calls []string
	full := errors.New("the queue is full")
	outcomes, err := addItems(items, readerWithoutFlags(), func(tasks []switchyard.Task) ([]bulkadd.Outcome, error) {
		if calls = append(calls, tasks[0].ID+tasks[1].ID); len(calls) == 2 {
			return []bulkadd.Outcome{{Merged: true}, {Err: full}}, full
		}
		return []bulkadd.Outcome{{}, {AlreadyAdded: true}}, nil
	})
	require.Equal(t, full, err)
	require.Equal(t, []string{"ab", "cd"}, calls)
	require.ErrorContains(t, outcomes[1].Err, "invalid JSON")
	require.Equal(t, []bulkadd.Outcome{{}, outcomes[1], {AlreadyAdded: true}, {Merged: true}, {Err: full}, {Err: full}}, outcomes)
}

func FuzzTaskLine(f *testing.F) {
	f.Add([]byte(`{"payload":"a","delay":"1d","after":["x"],"headers":{"a":"b"}}`))
	f.Add([]byte("\xff\r\n\u2028"))
	read := readerWithoutFlags()
	f.Fuzz(func(t *testing.T, data []byte) {
		_, _ = read(data, time.Time{}) // It must not panic, nor change how the next line is read.

		var line bytes.Buffer
		require.NoError(t, (&lineWriter{lost: losses{}}).write(&line, []*v1.Task{{Id: "i", Kind: "k", MaxAttempts: 1, Payload: data}}))
		got, err := read(line.Bytes(), time.Time{})
		require.NoError(t, err)
		require.Equal(t, string(data), string(got.Payload))
		require.Equal(t, switchyard.Task{ID: "i", Kind: "k", MaxAttempts: 1, Payload: got.Payload, JSON: isJSON(data)}, got)
	})
}

func TestTaskLine_keepsTheTimeoutAndTheRetention(t *testing.T) {
	var line bytes.Buffer
	require.NoError(t, (&lineWriter{lost: losses{}}).write(&line, []*v1.Task{{Id: "i", Kind: "k", MaxAttempts: 1,
		Timeout: durationpb.New(time.Second), KeepResult: durationpb.New(time.Hour), KeepCompleted: durationpb.New(0)}}))
	got, err := readerWithoutFlags()(line.Bytes(), time.Time{})
	require.NoError(t, err)
	require.Equal(t, []time.Duration{time.Second, time.Hour, switchyard.DoNotKeep}, []time.Duration{got.Timeout, got.KeepResult, got.KeepCompleted})
}

func TestTaskLine_marksOnlyObjectsAndArraysAsJSON(t *testing.T) {
	for payload, want := range map[string]bool{`{"a":1}`: true, `" [1]"`: true, `42`: false, `"{a}"`: false, `""`: false} {
		got, err := readerWithoutFlags()([]byte(`{"payload":`+payload+`}`), time.Time{})
		require.NoError(t, err)
		require.Equal(t, want, got.JSON, payload)
	}
}

func TestJSONLines_anArrayGetsOneErrorThatNamesIt(t *testing.T) {
	for first, want := range map[string]error{"[": errJSONArray, ` [{"id":"a"},`: errJSONArray, "[1]": nil, "[INFO] start": nil, "{}": nil} {
		_, err := (&jsonLines{Source: bulkadd.Strings([]string{first})}).Next()
		require.Equal(t, want, err, first)
	}
	_, err := readerWithoutFlags()([]byte("[{}]"), time.Time{})
	require.ErrorIs(t, err, errJSONArray)
}
