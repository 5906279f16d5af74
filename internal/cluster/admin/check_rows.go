package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// A part whose comparison fails, because its master changes for example, is tried so often.
	deepTries = 10
	deepPause = 300 * time.Millisecond
)

// deep has the members of each replica set verify their files and compare all their rows, each part at one
// place of the log.
func (c *check) deep(ctx context.Context, info router.Info) error {
	for i := range info.ReplicaSets {
		set := &info.ReplicaSets[i]
		if set.Master == "" || !part(set) {
			continue
		}
		// The files come first: a member that meets damage while it reads rows stops without an answer.
		damaged, err := c.files(ctx, set)
		if err == nil && !damaged {
			err = c.deepSet(ctx, set.Name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *check) deepSet(ctx context.Context, set string) error {
	var missing []string
	for from := []byte(nil); ; {
		resp, err := c.compareOn(ctx, set, from)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			return c.report(&v1.StoreFinding{Severity: severityError, Kind: kindNotChecked, ReplicaSet: set,
				Text: "the rows of its members could not be compared: " + err.Error(), Repair: "check its nodes, then run the check again"})
		}
		c.sum.Rows += resp.GetRows()
		c.sum.Bytes += resp.GetBytes()
		for _, d := range resp.GetDifferences() {
			if err := c.report(differenceFound(set, d)); err != nil {
				return err
			}
		}
		for _, id := range resp.GetMissing() {
			if slices.Contains(missing, id) {
				continue
			}
			missing = append(missing, id)
			err := c.report(&v1.StoreFinding{Severity: severityError, Kind: kindNotChecked, ReplicaSet: set, Member: id,
				Text: "it did not report its rows", Repair: "it may be behind, or have stopped because of damage; see its node's log, then run the check again"})
			if err != nil {
				return err
			}
		}
		if from = resp.GetNext(); len(from) == 0 {
			return nil
		}
		if err := c.say(fmt.Sprintf("comparing the members of %s: bucket %d", set, resp.GetBucket())); err != nil {
			return err
		}
	}
}

// compareOn compares one part, on whoever is master.
func (c *check) compareOn(ctx context.Context, set string, from []byte) (resp *v1.CompareRowsResponse, err error) {
	for range deepTries {
		err = c.s.router.OnMaster(ctx, set, func(ctx context.Context, s v1.StorageServiceClient) (err error) {
			resp, err = s.CompareRows(ctx, &v1.CompareRowsRequest{From: from})
			return err
		})
		if err == nil || ctx.Err() != nil || errors.Is(err, shard.InvalidArguments) {
			return resp, err
		}
		pace.Sleep(ctx, deepPause)
	}
	return nil, err
}

func differenceFound(set string, d *v1.RowDifference) *v1.StoreFinding {
	f := &v1.StoreFinding{Severity: severityError, Kind: kindRowsDiffer, ReplicaSet: set, Member: d.GetMember(), Text: d.GetText()}
	if b := d.GetBucket(); b > 0 {
		f.Buckets = spansOf([]shard.BucketID{shard.BucketID(b)})
	} else {
		f.Text = "in the replica set's own records: " + f.Text
	}
	f.Repair = "none needed: the member leaves service and is rebuilt from the others; run the check again afterwards"
	if d.GetMember() == "" {
		f.Repair = "there is no majority to decide which member is wrong; see docs/recovery.md#members-that-differ"
	}
	return f
}
