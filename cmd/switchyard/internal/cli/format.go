package cli

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

func ViewTime(t *timestamppb.Timestamp) *time.Time {
	if t == nil {
		return nil
	}
	return new(t.AsTime())
}

func ViewSeconds(d *durationpb.Duration) *float64 {
	if d == nil {
		return nil
	}
	return new(d.AsDuration().Seconds())
}

func TimeText(t *time.Time) string {
	if t == nil {
		return ""
	}
	return t.Local().Format("2006-01-02 15:04:05")
}

func SpanText(d *durationpb.Duration) string { return text.Age(d.AsDuration()) }

// StateName returns a state's name, such as "ready".
func StateName(s v1.TaskState) string {
	return strings.ToLower(strings.TrimPrefix(s.String(), "TASK_STATE_"))
}

// OrDash returns a table cell, with "-" for an empty one.
func OrDash(s string) string {
	if s == "" {
		return "-"
	}
	return Printable(s, 120)
}

// BytesText formats a size with a binary unit.
func BytesText(n uint64) string {
	const units = "KMGTPE"
	if n < 1024 {
		return fmt.Sprintf("%d B", n)
	}
	f, i := float64(n)/1024, 0
	for f >= 1023.95 && i < len(units)-1 {
		f /= 1024
		i++
	}
	return fmt.Sprintf("%.1f %ciB", f, units[i])
}

// SpansText is the reverse of parseBuckets.
func SpansText(spans []*v1.BucketSpan) string {
	parts := make([]string, len(spans))
	for i, s := range spans {
		parts[i] = RangeText(s.GetFirst(), s.GetLast())
	}
	return strings.Join(parts, ",")
}

func RangeText(first, last uint32) string {
	if first == last {
		return strconv.Itoa(int(first))
	}
	return fmt.Sprintf("%d-%d", first, last)
}

// OutgoingText formats a number of outgoing tasks, which the server counts only up to a limit.
func OutgoingText(n int64) string {
	if n >= api.CountedOutgoing {
		return "at least " + text.Count(n)
	}
	return text.Count(n)
}

func AttemptsText(n int32) string {
	if n < 0 {
		return UnlimitedAttempts
	}
	return text.Count(n)
}

// UsualPriority is the default priority of a task.
const UsualPriority = 3

// WorkerText returns at most limit characters of a worker's identity, and its version if it has one.
func WorkerText(identity, version string, limit int) string {
	if version == "" {
		return Printable(identity, limit)
	}
	return Printable(identity, limit) + " (" + Printable(version, Unlimited) + ")"
}
