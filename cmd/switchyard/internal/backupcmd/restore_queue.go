package backupcmd

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/internal/cluster/backup"
	"github.com/switchyard-dev/switchyard/internal/cluster/backup/archive"
	row "github.com/switchyard-dev/switchyard/internal/shard/record"
)

// queueView is the outcome of restoring one queue. The counts are those of v1.RestoreTasksResponse.
type queueView struct {
	Backup    string            `json:"backup"`
	Namespace string            `json:"namespace"`
	Queue     string            `json:"queue"`
	Tasks     int               `json:"tasks"`
	Restored  int64             `json:"restored"`
	Present   int64             `json:"present"`
	Ended     int64             `json:"ended"`
	Expired   int64             `json:"expired"`
	Repeated  int64             `json:"repeated"`
	Left      backup.Left       `json:"not_restored"`
	Lost      *backup.QueueLoss `json:"lost,omitempty"`
	LostInAll int64             `json:"lost_tasks_of_all_queues,omitempty"`
}

// restoreQueue adds the tasks of one queue to a store that is in use. req has the options.
func (s *source) restoreQueue(ctx context.Context, req *v1.RestoreTasksRequest) error {
	if s.m.FeatureLevel > uint32(feature.Newest) {
		return cli.Exitf(cli.ExitRefused, "the backup has feature level %d; use version %s or later of this command", s.m.FeatureLevel, cli.Printable(s.m.Version, 100))
	}
	file, err := os.CreateTemp("", "switchyard-restore-")
	if err != nil {
		return err
	}
	// Where an open file can be removed, not even a kill leaves payloads behind.
	if os.Remove(file.Name()) != nil {
		defer os.Remove(file.Name())
	}
	defer file.Close()
	s.ar.Notify(fmt.Sprintf("reading backup %s, then restoring queue %q into %s", s.m.ID, req.GetQueue(), s.a.Address))
	x := backup.NewExtract(req.GetNamespace(), req.GetQueue(), file)
	if s.salvage != nil {
		_, err = s.verify(ctx)
	}
	if err == nil {
		err = s.read(ctx, "reading", func(records []byte) error { return row.Each(records, x.Add) })
	}
	if err != nil {
		return s.unchanged(err)
	} else if x.Queue == nil {
		return cli.Exitf(cli.ExitNotFound, "backup %s has no queue %q in namespace %q", s.m.ID, req.GetQueue(), req.GetNamespace())
	}
	req.Backup = s.m.ID
	req.Config = x.Queue.GetConfig()
	v := &queueView{Backup: s.m.ID, Namespace: req.GetNamespace(), Queue: req.GetQueue(), Tasks: x.Len(), Left: x.Left}
	if s.loss != nil {
		v.LostInAll = s.loss.Tasks
		if i := slices.IndexFunc(s.loss.Queues, func(q *backup.QueueLoss) bool { return q.Namespace == v.Namespace && q.Queue == v.Queue }); i >= 0 {
			v.Lost = s.loss.Queues[i]
			// A position among these tasks says nothing about those of an intact copy.
			req.Backup = fmt.Sprintf("%s/%d", s.m.ID, x.Len())
			req.Paused = req.GetPaused() || v.Lost.Settings
		}
	}
	if err := s.a.WithBackups(func(client v1.BackupServiceClient) error { return s.sendTasks(ctx, client, x, req, v) }); err != nil {
		code, why := s.a.Explain(err)
		done := text.Count(v.Restored + v.Present + v.Ended + v.Expired + v.Repeated)
		if code != cli.ExitRefused { // The call that failed may have added some.
			done = "at least " + done
		}
		return cli.Exitf(code, "%s; %s of %s are done; run the command again to go on", why, done, text.Plural(x.Len(), "task"))
	}
	return s.a.Done(v, "restored %s of queue %q from backup %s%s", text.Plural(v.Restored, "task"), v.Queue, v.Backup, v.notes(s.m))
}

func (s *source) sendTasks(ctx context.Context, client v1.BackupServiceClient, x *backup.Extract, req *v1.RestoreTasksRequest, v *queueView) error {
	var done atomic.Int64
	defer s.a.StartProgress(s.progress, time.Second, 500*time.Millisecond, func() string {
		return fmt.Sprintf("restoring: %d of %s", done.Load(), text.Plural(v.Tasks, "task"))
	}).End()
	size := 0
	req.Tasks = nil
	req.Offset = 0
	send := func() error {
		call, cancel := context.WithTimeout(ctx, maxSilence)
		defer cancel()
		resp, err := client.RestoreTasks(call, req)
		if err != nil {
			return err
		}
		v.add(resp)
		if resp.GetRefusal() != "" {
			return cli.Exitf(cli.ExitRefused, "%s", cli.Printable(resp.GetRefusal(), cli.Unlimited))
		}
		err = s.limit.Wait(ctx, size)
		req.Offset = done.Add(int64(len(req.Tasks)))
		req.Tasks = nil
		size = 0
		return err
	}
	err := x.Each(func(t *v1.RestoredTask) (err error) {
		n := proto.Size(t)
		if len(req.Tasks) == backup.MaxRestoredTasks || (size > 0 && size+n > requestBytes) {
			err = send()
		}
		req.Tasks = append(req.Tasks, t)
		size += n
		return err
	})
	if err != nil {
		return err
	}
	return send()
}

func (v *queueView) add(r *v1.RestoreTasksResponse) {
	v.Restored += r.GetRestored()
	v.Present += r.GetPresent()
	v.Ended += r.GetEnded()
	v.Expired += r.GetExpired()
	v.Repeated += r.GetRepeated()
	v.Left.Dependencies += r.GetRestoredWaited()
}

func (v *queueView) notes(m *archive.Manifest) string {
	var b strings.Builder
	note := func(n int64, noun, what string) {
		if n > 0 {
			fmt.Fprintf(&b, "\n  %s: %s", text.Plural(n, noun), what)
		}
	}
	note(v.Present, "task", "still in the queue")
	note(v.Ended, "task", "completed or moved since")
	note(v.Expired, "task", "past their time to live")
	note(v.Repeated, "task", "dealt with by an earlier run; after another purge, pass --again")
	if v.Restored > 0 {
		note(v.Left.Dependents, "link", "to dependents, not restored")
	}
	note(v.Left.Outgoing, "task", "on the way to a queue at the time, and not restored")
	note(v.Left.Schedules, "schedule", "not restored")
	note(v.Left.Completed, "completed task", "not restored, nor their results")
	note(v.Left.Checkpoints, "checkpoint", "not restored")
	if n := v.Left.Dependencies; n > 0 {
		fmt.Fprintf(&b, "\nOf the restored tasks, %s waited for others and came back dead; redrive them when those are done.", text.Count(n))
	}
	if v.Lost != nil || v.LostInAll > 0 {
		fmt.Fprintf(&b, "\nThe backup is damaged: %s lost in all its queues.", text.Counted(int(v.LostInAll), "task is", "tasks are"))
	}
	if v.Lost != nil {
		b.WriteString("\n  " + queueLossText(v.Lost))
	}
	if v.Tasks == 0 && v.Lost == nil {
		b.WriteString("\nIf the backup was made after the tasks were lost, add the ID of an earlier one.")
	} else if v.Restored > 0 {
		fmt.Fprintf(&b, "\nTasks completed since %s may run again. Attempts start anew, and the tasks join the end of the queue.", cli.TimeText(&m.Time))
	}
	return b.String()
}
