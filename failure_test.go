package switchyard

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/client/taskerr"
)

func TestFailureOf_findsTheTypeThatSaysMost(t *testing.T) {
	plain, path := errors.New("oops"), &fs.PathError{Op: "open", Path: "x", Err: fs.ErrNotExist}
	for _, c := range []struct {
		err  error
		want string
	}{
		{plain, ""},
		{NotRetryable(fmt.Errorf("%w: %w", plain, errors.Join(plain))), ""},
		{RetryAfter(0, fmt.Errorf("read: %w", path)), "fs.PathError"},
		{errors.Join(plain, path), "fs.PathError"},
		{&Failure{Err: path}, "fs.PathError"},
		{&fs.PathError{Err: &Failure{Type: "Mine"}}, "Mine"},
		{fmt.Errorf("add: %w", ErrQueueFull), "QUEUE_FULL"},
		{taskerr.TimedOut(0, &Failure{Type: "Mine"}), FailureTimeout},
		{newPanicError(path), FailurePanic},
	} {
		require.Equal(t, c.want, FailureOf(c.err).Type, c.err)
	}
}

func TestFailure_leavesOutWhatTheServerWouldRefuse(t *testing.T) {
	for _, details := range []Value{{[]byte("{"), FormatJSON}, TextValue("\xff"), TextValue(strings.Repeat("x", 5000))} {
		sent := (&Failure{Type: strings.Repeat("\xff", 300) + strings.Repeat("x", 300), Details: details}).proto()
		require.Nil(t, sent.Details)
		require.LessOrEqual(t, len(sent.Type), maxFailureType)
	}
}

func TestFailureOf_namesADeadlineAsProgramsKnowIt(t *testing.T) {
	require.Equal(t, "context.DeadlineExceeded", FailureOf(fmt.Errorf("query: %w", context.DeadlineExceeded)).Type)
}
