package raftengine

import (
	"errors"
	"log/slog"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// TestMeta_copyIsNeverBehind cuts a change short at every step, and damages meta.json then. The copy must
// give what took effect, or what was about to.
func TestMeta_copyIsNeverBehind(t *testing.T) {
	o := &Options{BucketCount: 16, Logger: slog.New(slog.DiscardHandler)}
	for steps := 0; ; steps++ {
		disk := vfs.NewMem()
		before := meta{Format: firstFormat, BucketCount: 16, MemberID: "a", Started: true}
		if err := before.write(disk, ""); err != nil {
			t.Fatal(err)
		}
		left, cut := steps, false
		after := before
		after.Rows = rowsDir + "-2"
		err := after.write(errorfs.Wrap(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind.ReadOrWrite() != errorfs.OpIsWrite {
				return nil
			}
			if left--; left < 0 {
				cut = true
				return errors.New("the process has ended")
			}
			return nil
		})), "")
		if (err != nil) != cut {
			t.Fatalf("after %d steps: %v", steps, err)
		}
		now, err := readMeta(disk, metaName)
		if err != nil {
			t.Fatal(err)
		}
		if err := writeFile(disk, "", metaName, nil); err != nil {
			t.Fatal(err)
		}
		got, err := openMeta(disk, "", o)
		if err != nil {
			t.Fatalf("after %d steps: %v", steps, err)
		}
		if got.Rows != now.Rows && got.Rows != after.Rows {
			t.Errorf("after %d steps the rows are %q, not %q", steps, got.Rows, now.Rows)
		}
		if again, err := readMeta(disk, metaName); err != nil || *again != *got {
			t.Errorf("after %d steps the file is %+v, %v", steps, again, err)
		}
		if !cut {
			return // the change had as many steps as it needs
		}
	}
}

// TestMeta_startMakesTheCopyFollow: a copy that is one change ahead would name rows that the start removes.
func TestMeta_startMakesTheCopyFollow(t *testing.T) {
	disk := vfs.NewMem()
	o := &Options{BucketCount: 16, Logger: slog.New(slog.DiscardHandler)}
	now := meta{Format: firstFormat, BucketCount: 16, MemberID: "a", Started: true}
	if err := now.write(disk, ""); err != nil {
		t.Fatal(err)
	}
	ahead := vfs.NewMem()
	next := now
	next.Rows = rowsDir + "-2"
	if err := next.write(ahead, ""); err != nil {
		t.Fatal(err)
	}
	if err := writeFile(disk, "", metaCopyName, []byte(read(t, ahead, metaCopyName))); err != nil {
		t.Fatal(err)
	}
	for range 2 { // the second time from the copy
		if got, err := openMeta(disk, "", o); err != nil || got.Rows != "" {
			t.Fatalf("%+v, %v", got, err)
		}
		if err := writeFile(disk, "", metaName, []byte("x")); err != nil {
			t.Fatal(err)
		}
	}
}
