package queuerow

import (
	"cmp"
	"slices"
	"strconv"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/autoscale/scaling"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// CountsOf are the counts that a queue's row says: managed ones if there are any.
func CountsOf(q *v1.StoredQueue) *v1.PartitionCounts {
	if Managed(q) {
		if c, err := scaling.DecodeCounts(q.GetScalingState()); err == nil && c.Managed() {
			return CountsProto(c, c.Version)
		}
	}
	c := &v1.PartitionCounts{Read: max(q.GetReadPartitions(), 1), Write: max(q.GetWritePartitions(), 1)}
	c.Read = min(c.Read, routing.MaxPartitions)
	c.Write = min(c.Write, c.Read)
	return c
}

// KnownPartitions returns how many partitions have tasks or ids, as far as a row knows.
func KnownPartitions(q *v1.StoredQueue) int32 {
	return max(CountsOf(q).GetRead(), q.GetLeftPartitions())
}

// SetReadPartitions changes how many partitions are polled.
func SetReadPartitions(q *v1.StoredQueue, n int32) {
	if old := q.GetReadPartitions(); n < old {
		q.LeftPartitions = max(q.GetLeftPartitions(), old)
	}
	q.ReadPartitions = n
}

// Plausible says whether counts can be right; others count as unknown.
func Plausible(c *v1.PartitionCounts) bool {
	return c.GetWrite() >= 1 && c.GetRead() >= c.GetWrite()
}

// StaleCounts refuses a request with outdated counts, and tells its client the right ones.
func StaleCounts(right *v1.PartitionCounts, id routing.Partition, format string, args ...any) error {
	args = append([]any{id.Queue}, args...)
	args = append(args, right.GetRead(), right.GetWrite())
	return reason.New(codes.Aborted, reason.StalePartitionCounts, map[string]string{
		"queue": id.Queue, "read": strconv.Itoa(int(right.GetRead())), "write": strconv.Itoa(int(right.GetWrite())),
	}, "queue %q "+format+": it has %d partitions to poll and %d to add to", args...)
}

// CountsFromError returns the right counts from an error with the reason
// STALE_PARTITION_COUNTS, nil from any other.
func CountsFromError(err error) *v1.PartitionCounts {
	if reason.Of(err) != reason.StalePartitionCounts {
		return nil
	}
	meta := reason.From(err).Meta()
	read, err1 := strconv.ParseInt(meta["read"], 10, 32)
	write, err2 := strconv.ParseInt(meta["write"], 10, 32)
	c := &v1.PartitionCounts{Read: int32(read), Write: int32(write)}
	if err1 != nil || err2 != nil || !Plausible(c) || c.GetRead() > routing.MaxPartitions {
		return nil
	}
	return c
}

// SameCounts says whether a client, or a partition, knows the newest. A client's own
// leave the backlog out.
func SameCounts(a, b *v1.PartitionCounts) bool {
	return a == b || (a.GetRead() == b.GetRead() && a.GetWrite() == b.GetWrite() && a.GetVersion() == b.GetVersion() &&
		a.GetBacklogCap() == b.GetBacklogCap() && a.GetBacklogVersion() == b.GetBacklogVersion())
}

// HasBacklog says whether there is a known backlog anywhere by which polls are chosen.
func HasBacklog(c *v1.PartitionCounts) bool {
	return c.GetBacklogCap() > 0 && slices.ContainsFunc(c.GetBacklog(), func(priority byte) bool { return priority > 0 })
}

// OlderCounts says whether counts are older than others. Counts that are not managed have
// no version; they come from the queue's row alone, and it is the newest that was read.
func OlderCounts(c, than *v1.PartitionCounts) bool {
	switch v := c.GetVersion(); {
	case v == 0:
		return false
	case v != than.GetVersion():
		return v < than.GetVersion()
	}
	return c.GetBacklogVersion() < than.GetBacklogVersion()
}

// Managed says whether a queue's counts are managed: if not, they are as configured.
func Managed(q *v1.StoredQueue) bool { return len(q.GetScalingState()) > 0 }

// CountsProto is how counts travel. backlogs is the version of the backlogs: a wall time, as
// the counts' own; those in the queue's row are as old as the counts.
func CountsProto(c scaling.Counts, backlogs int64) *v1.PartitionCounts {
	return &v1.PartitionCounts{Read: c.Read, Write: c.Write, Version: c.Version, BacklogCap: c.BacklogCap, Backlog: c.Backlog, BacklogVersion: backlogs}
}

// ScalingSettings are what a queue's row says about scaling.
func ScalingSettings(q *v1.StoredQueue, partitions int) scaling.Settings {
	c := q.GetConfig().GetScaling()
	s := scaling.Settings{
		Min: c.GetMinPartitions(), Max: c.GetMaxPartitions(), Fixed: c.GetFixedPartitions(),
		BacklogBase: c.GetBacklogBase(), BacklogReset: c.GetBacklogReset(), BacklogCap: c.GetBacklogCap(),
		Configured: q.GetConfig().GetPartitions(),
	}
	switch c.GetMode() {
	case v1.QueueScaling_MODE_ON:
		s.Mode = scaling.On
	case v1.QueueScaling_MODE_SHADOW:
		s.Mode = scaling.Shadow
	}
	for _, r := range c.GetUp() {
		s.Up = append(s.Up, scaling.Rule{Window: r.GetWindow().AsDuration(), Rate: r.GetRate()})
	}
	for _, r := range c.GetDown() {
		s.Down = append(s.Down, scaling.Rule{Window: r.GetWindow().AsDuration(), Rate: r.GetRate()})
	}
	if !Managed(q) {
		s.Configured = q.GetWritePartitions()
		s.ConfiguredRead = q.GetReadPartitions()
	}
	if s.Configured == 0 {
		s.Configured = int32(partitions)
	}
	if s.Mode == scaling.Off && s.BacklogCap > 0 { // Only managed counts carry backlogs.
		s.Mode = scaling.On
		s.Fixed = cmp.Or(s.Fixed, s.Configured)
	}
	return s
}
