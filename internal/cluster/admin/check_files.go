package admin

import (
	"cmp"
	"context"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
)

// verifyTime is how long a member may take to verify one part of its files.
const verifyTime = time.Minute

// files has the members of a replica set verify their files, one after the other, so that only one disk
// is busy. It reports whether the rows of any are damaged.
func (c *check) files(ctx context.Context, set *router.ReplicaSetInfo) (damaged bool, err error) {
	for _, id := range set.Answering() {
		if !set.Belongs(id) {
			continue
		}
		if err := c.say("verifying the files of " + id); err != nil {
			return false, err
		}
		rows, snapshot, err := c.filesOf(ctx, set.Name, id)
		f := &v1.StoreFinding{Severity: severityError, Kind: kindDamaged, ReplicaSet: set.Name, Member: id}
		switch {
		case ctx.Err() != nil:
			return false, ctx.Err()
		case err != nil:
			f.Kind, f.Text, f.Repair = kindNotChecked, "its files could not be verified: "+err.Error(), "see its node's log, then run the check again"
		case rows != "" && !set.Status.MembersHoldRows():
			damaged, f.Text, f.Repair = true, rows, "restore a backup"
		case rows != "":
			damaged = true
			f.Text = "a table of its rows or its log is damaged, so the members were not compared: " + rows
			f.Repair = "check its disk. If the others can spare this member, it leaves service and is rebuilt; run the check again afterwards. " +
				"Otherwise see docs/recovery.md#a-table-of-the-rows-is-damaged"
		case snapshot != "":
			f.Text, f.Repair = "its rows are intact, but its snapshot is damaged: "+snapshot, "check its disk. The member takes a new snapshot; run the check again afterwards"
		default:
			continue
		}
		if err := c.report(f); err != nil {
			return false, err
		}
	}
	return damaged, nil
}

// filesOf returns what is damaged in the rows and in the snapshot of a member.
func (c *check) filesOf(ctx context.Context, set, id string) (rows, snapshot string, err error) {
	var resp *v1.VerifyFilesResponse
	for {
		err := c.s.router.OnMember(ctx, set, id, func(ctx context.Context, s v1.StorageServiceClient) (err error) {
			ctx, cancel := context.WithTimeout(ctx, verifyTime)
			defer cancel()
			resp, err = s.VerifyFiles(ctx, &v1.VerifyFilesRequest{From: resp.GetNext()})
			return err
		})
		snapshot = cmp.Or(snapshot, resp.GetSnapshotDamage())
		if err != nil || resp.GetNext() == 0 {
			return resp.GetRowsDamage(), snapshot, err
		}
	}
}
