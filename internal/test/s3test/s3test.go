package s3test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/ports"
)

// Start starts a server with a bucket, and returns the environment of its clients.
func Start(t *testing.T, bucket string) map[string]string {
	dir := t.TempDir()
	config := filepath.Join(dir, "s3.json")
	require.NoError(t, os.WriteFile(config, []byte(`{"identities":[{"name":"test","credentials":[{"accessKey":"id","secretKey":"secret"}],"actions":["Admin"]}]}`), 0o600))
	args := []string{"server", "-dir", dir, "-ip", "127.0.0.1", "-master.volumeSizeLimitMB", "64", "-master.telemetry=false", "-volume.max", "100", "-s3", "-s3.config", config, "-s3.port.iceberg", "0"}
	names := []string{"s3.port", "s3.port.grpc", "master.port", "master.port.grpc", "volume.port", "volume.port.grpc", "filer.port", "filer.port.grpc"}
	first := ports.Range(t, len(names))
	for i, name := range names {
		args = append(args, "-"+name, fmt.Sprint(first+i))
	}
	weed := exec.CommandContext(t.Context(), "weed", args...)
	require.NoError(t, weed.Start())
	t.Cleanup(func() { _ = weed.Wait() })

	url := fmt.Sprint("http://127.0.0.1:", first)
	client := Client(t, url)
	await.NoError(t, "SeaweedFS serves", func() error {
		_ = client.MakeBucket(t.Context(), bucket, minio.MakeBucketOptions{}) // It may exist.
		_, err := client.PutObject(t.Context(), bucket, "probe", strings.NewReader("x"), 1, minio.PutObjectOptions{})
		return err
	})
	return map[string]string{"AWS_ENDPOINT_URL": url, "AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret"}
}

// Client returns a client of the server at a URL.
func Client(t *testing.T, url string) *minio.Client {
	client, err := minio.New(strings.TrimPrefix(url, "http://"), &minio.Options{Creds: credentials.NewStaticV4("id", "secret", "")})
	require.NoError(t, err)
	return client
}
