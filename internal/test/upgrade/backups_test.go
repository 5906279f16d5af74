package upgrade

import (
	"flag"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protojson"
)

var storeBackup = flag.String("store-backup", "", "the release whose directory TestStoreBackup backs up into testdata")

// TestStoreBackup keeps a backup that is encrypted, and has changes on top of an earlier one.
func TestStoreBackup(t *testing.T) {
	if *storeBackup == "" {
		t.Skip("needs -store-backup COMMIT")
	}
	archive, r := stored(t, *storeBackup)
	u := open(t, build(t), *storeBackup, archive, r).finish()
	target := t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(target, "data"), 0o700))
	key := filepath.Join(target, "data", "key")
	u.run("backup key " + key)
	for _, command := range []string{"create", "create", "prune --keep-last 1"} {
		u.run("backup " + command + " " + filepath.Join(target, "data") + " --key-file " + key)
	}
	require.NoError(t, os.WriteFile(filepath.Join("testdata", *storeBackup+".backup.tar.gz"), pack(t, target), 0o644))
}

// restoreStored restores the stored backup of a release's directory, if there is one. It must give the release's answers.
func restoreStored(t *testing.T, program, commit string) {
	archive, err := os.ReadFile(filepath.Join("testdata", commit+".backup.tar.gz"))
	if commit == "15dfdb1" {
		t.Skip("its rows are migrated before they can be backed up")
	}
	require.NoError(t, err, "for a new release, run: go test ./internal/test/upgrade -run StoreBackup -store-backup %s", commit)
	location := t.TempDir()
	unpack(t, archive, location)
	_, r := stored(t, commit)
	u := upgraded{newNode(t, program), r, commit}
	u.buckets = r.Buckets
	u.start()
	u.run("restore " + filepath.Join(location, "data") + " --key-file " + filepath.Join(location, "data", "key"))
	u.stop()
	u.key = r.Key
	u.start()
	// The states of buckets belong to the cluster.
	u.compare(func(e exchange) bool { return e.Method != "ClusterService/DescribeBuckets" })
	for _, task := range u.Tasks {
		if task.Lease != nil {
			task.Sticky = "" // the token tells
			answer, err := u.invoke(u.key, "TaskService/CompleteTasks", task.request(`"leaseTokens":[%s],"acceptExpired":true`, encode(task.Lease)))
			require.NoError(t, err)
			assert.Contains(t, protojson.Format(answer), "LEASE_", "a token from before is refused")
		}
	}
	u.run("shard check")
}
