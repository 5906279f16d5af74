package switchyardtest_test

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/switchyardtest"
)

// ownT is the test of an example, or one that is meant to fail. It panics when it does.
type ownT struct {
	testing.TB
	cleanups []func()
}

type failed string

func newT() *ownT { return &ownT{} }

func (*ownT) Helper()                           {}
func (*ownT) Context() context.Context          { return context.Background() }
func (*ownT) Output() io.Writer                 { return os.Stderr }
func (*ownT) Fatalf(format string, args ...any) { panic(failed(fmt.Sprintf(format, args...))) }
func (t *ownT) Errorf(format string, a ...any)  { t.Fatalf(format, a...) }
func (t *ownT) Cleanup(f func())                { t.cleanups = append(t.cleanups, f) }

func (t *ownT) end() {
	for _, f := range slices.Backward(t.cleanups) {
		f()
	}
}

// failure returns the message with which a test fails, or "" if it does not.
func failure(test func(testing.TB)) (message string) {
	t := newT()
	defer t.end()
	defer func() {
		if v := recover(); v != nil {
			message = string(v.(failed))
		}
	}()
	test(t)
	return ""
}

func add(t *testing.T, yard *switchyardtest.Server, queue string, task switchyard.Task) switchyard.AddResult {
	t.Helper()
	added, err := yard.Client.Add(t.Context(), queue, task)
	require.NoError(t, err)
	return added
}

func stateOf(t *testing.T, yard *switchyardtest.Server, task switchyard.AddResult) switchyard.TaskState {
	t.Helper()
	info, err := yard.Client.Get(t.Context(), task.Ref().Queue, task.ID)
	require.NoError(t, err)
	return info.State
}

func returning(err error) switchyard.Handler {
	return switchyard.HandlerFunc(func(context.Context, *switchyard.Job) error { return err })
}

// BenchmarkStart measures the time until a new server has accepted its first task.
func BenchmarkStart(b *testing.B) {
	b.ReportAllocs()
	for b.Loop() {
		t := newT()
		_, err := switchyardtest.Start(t).Client.Add(b.Context(), "q", switchyard.Task{Kind: "k"})
		require.NoError(b, err)
		b.StopTimer()
		t.end()
		b.StartTimer()
	}
}
