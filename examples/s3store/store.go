package s3store

import (
	"bytes"
	"context"
	"io"
	"io/fs"

	"github.com/minio/minio-go/v7"
)

// Store is a values.Store in a bucket.
type Store struct {
	Client *minio.Client
	Bucket string
}

// Put writes an object.
func (s Store) Put(ctx context.Context, name string, data []byte) error {
	_, err := s.Client.PutObject(ctx, s.Bucket, name, bytes.NewReader(data), int64(len(data)), minio.PutObjectOptions{})
	return err
}

// Get reads an object.
func (s Store) Get(ctx context.Context, name string) ([]byte, error) {
	object, err := s.Client.GetObject(ctx, s.Bucket, name, minio.GetObjectOptions{})
	if err != nil {
		return nil, err
	}
	defer object.Close()
	data, err := io.ReadAll(object)
	if minio.ToErrorResponse(err).Code == "NoSuchKey" {
		return nil, fs.ErrNotExist
	}
	return data, err
}
