package archive

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/minio/minio-go/v7"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/ports"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

var withS3 = flag.Bool("s3", false, "test S3 against SeaweedFS, whose program weed must be on PATH")

// startS3 starts a server with a bucket, and returns the environment of its clients.
func startS3(t *testing.T) map[string]string {
	dir := t.TempDir()
	config := filepath.Join(dir, "s3.json")
	require.NoError(t, os.WriteFile(config, []byte(`{"identities":[{"name":"test","credentials":[{"accessKey":"id","secretKey":"secret"}],"actions":["Admin"]}]}`), 0o600))
	args := []string{"server", "-dir", dir, "-ip", "127.0.0.1", "-master.volumeSizeLimitMB", "64", "-master.telemetry=false", "-s3", "-s3.config", config, "-s3.port.iceberg", "0"}
	names := []string{"s3.port", "s3.port.grpc", "master.port", "master.port.grpc", "volume.port", "volume.port.grpc", "filer.port", "filer.port.grpc"}
	first := ports.Range(t, len(names))
	for i, name := range names {
		args = append(args, "-"+name, fmt.Sprint(first+i))
	}
	weed := exec.CommandContext(t.Context(), "weed", args...)
	require.NoError(t, weed.Start())
	t.Cleanup(func() { _ = weed.Wait() })

	env := map[string]string{"AWS_ENDPOINT_URL": fmt.Sprint("http://127.0.0.1:", first), "AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret"}
	b := inS3(t, "s3://backups", env).Location.(patient).Location.(*bucket)
	await.NoError(t, "SeaweedFS serves", func() error {
		_ = b.client.MakeBucket(t.Context(), b.name, minio.MakeBucketOptions{}) // It may exist.
		return b.Put(t.Context(), "probe", []byte("x"))
	})
	return env
}

func inS3(t *testing.T, name string, env map[string]string) *Archive {
	env["AWS_EC2_METADATA_DISABLED"] = "true"
	l, err := Locate(name, func(name string) string { return env[name] }, func(text string) { t.Log(text) })
	require.NoError(t, err)
	return &Archive{Location: l, partBytes: 256}
}

func TestS3_keepsBackupsApartByPrefixAndNamesItsErrors(t *testing.T) {
	if !*withS3 {
		tier.LeaveTo(t, "backups")
	}
	env := startS3(t)
	// One prefix begins with the other. The first has more objects than one page of a list.
	a, neighbour := inS3(t, "s3://backups/a b/ü", env), inS3(t, "s3://backups/a b/ü2", env)
	a.Key = newKey(t)
	tb, other := newTable(1, 2500), newTable(2, 10)
	first, kept := tb.backUp(t, a), other.backUp(t, neighbour)
	for i := range uint32(100) {
		tb.put(i)
	}
	second := tb.backUp(t, a)
	assert.Less(t, second.Added, first.Added/2)
	release, err := a.Hold(t.Context(), first)
	require.NoError(t, err)
	assert.Len(t, prune(t, a, Retention{Last: 1}), 2)
	release()
	p, err := a.Prune(t.Context(), Retention{Last: 1}, false)
	require.NoError(t, err)
	assert.Positive(t, p.Files)
	requireRows(t, a, second.ID, tb.list())
	requireRows(t, neighbour, kept.ID, other.list())

	require.NoError(t, a.Location.Delete(t.Context(), second.Index[0].path(a.Key)))
	assert.ErrorIs(t, a.Verify(t.Context(), second), ErrDamaged)
	_, err = a.Get(t.Context(), first.ID)
	assert.ErrorIs(t, err, ErrNotFound)
	_, err = inS3(t, "s3://missing", env).List(t.Context())
	assert.ErrorContains(t, err, "bucket missing does not exist")
	env["AWS_SECRET_ACCESS_KEY"] = "wrong"
	_, err = inS3(t, "s3://backups", env).List(t.Context())
	assert.ErrorContains(t, err, "check AWS_ACCESS_KEY_ID")
}
