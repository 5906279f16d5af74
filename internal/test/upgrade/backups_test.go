package upgrade

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protojson"
)

// restoreStored restores the stored backup of a release's directory. It must give the release's answers.
func restoreStored(t *testing.T, program, commit string) {
	location := t.TempDir()
	unpack(t, fixture(t, commit, backupFile), location)
	r := storedReport(t, commit, reportFile)
	u := upgraded{newNode(t, program), r, commit}
	u.buckets = r.Buckets
	u.start()
	u.run("restore " + filepath.Join(location, "data") + " --key-file " + filepath.Join(location, "data", "key"))
	u.stop()
	u.node.Key = r.Key
	u.start()
	// The states of buckets and the record of the last backup belong to the cluster.
	u.compare(func(e exchange) bool {
		return e.Method != "ClusterService/DescribeBuckets" && e.Method != "BackupService/DescribeBackups"
	})
	for _, task := range u.Tasks {
		if task.Lease != nil {
			task.Sticky = "" // the token tells
			answer, err := u.invoke(u.node.Key, "TaskService/CompleteTasks", task.request(`"leaseTokens":[%s],"acceptExpired":true`, encode(task.Lease)))
			require.NoError(t, err)
			assert.Contains(t, protojson.Format(answer), "LEASE_", "a token from before is refused")
		}
	}
	u.readEncoded(u.Encoded)
	u.run("shard check")
}
