package archive

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"path"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"
)

// requestTime bounds the transfer of one object, with its retries.
const requestTime = 5 * time.Minute

// bucket is a location in S3, or in a service like it.
type bucket struct {
	client       minio.Core
	name, prefix string
}

func newBucket(where string, getenv func(string) string) (Location, error) {
	name, prefix, _ := strings.Cut(where, "/")
	if strings.Contains(name, "@") {
		return nil, errors.New("an S3 location takes no credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
	}
	if err := s3utils.CheckValidBucketNameStrict(name); err != nil {
		return nil, fmt.Errorf("%.80q is not the name of a bucket: %w; a server's address belongs in AWS_ENDPOINT_URL", name, err)
	}
	endpoint, err := url.Parse(cmp.Or(getenv("AWS_ENDPOINT_URL_S3"), getenv("AWS_ENDPOINT_URL"), "https://s3.amazonaws.com"))
	if err != nil || endpoint.Scheme != "http" && endpoint.Scheme != "https" || endpoint.Host == "" || strings.Trim(endpoint.Path, "/") != "" {
		return nil, errors.New("AWS_ENDPOINT_URL must be like https://HOST or http://HOST:PORT, without a path")
	}
	client, err := minio.NewCore(endpoint.Host, &minio.Options{
		Secure: endpoint.Scheme == "https", Region: cmp.Or(getenv("AWS_REGION"), getenv("AWS_DEFAULT_REGION")), Creds: credentialsOf(getenv),
	})
	if err != nil {
		return nil, err
	}
	return &bucket{*client, name, strings.TrimPrefix(path.Clean("/"+prefix), "/")}, nil
}

// credentialsOf looks where AWS's own tools do.
func credentialsOf(getenv func(string) string) *credentials.Credentials {
	if id := getenv("AWS_ACCESS_KEY_ID"); id != "" {
		return credentials.NewStaticV4(id, getenv("AWS_SECRET_ACCESS_KEY"), getenv("AWS_SESSION_TOKEN"))
	}
	chain := []credentials.Provider{&credentials.FileAWSCredentials{}}
	role := cmp.Or(getenv("AWS_WEB_IDENTITY_TOKEN_FILE"), getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI"), getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"))
	if role != "" || !strings.EqualFold(getenv("AWS_EC2_METADATA_DISABLED"), "true") {
		chain = append(chain, &credentials.IAM{})
	}
	return credentials.NewChainCredentials(chain)
}

func (b *bucket) String() string { return "s3://" + path.Join(b.name, b.prefix) }

func (b *bucket) Put(ctx context.Context, name string, data []byte) error {
	ctx, cancel := context.WithTimeout(ctx, requestTime)
	defer cancel()
	// Buckets with an object lock insist on the MD5 sum.
	_, err := b.client.Client.PutObject(ctx, b.name, path.Join(b.prefix, name), bytes.NewReader(data), int64(len(data)),
		minio.PutObjectOptions{DisableMultipart: true, SendContentMd5: true, ContentType: "application/octet-stream"})
	return b.explain(err)
}

func (b *bucket) Get(ctx context.Context, name string, limit int64) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTime)
	defer cancel()
	body, info, _, err := b.client.GetObject(ctx, b.name, path.Join(b.prefix, name), minio.GetObjectOptions{})
	if err != nil {
		return nil, b.explain(err)
	}
	defer body.Close()
	data := bytes.NewBuffer(make([]byte, 0, min(max(info.Size, 0), limit)+bytes.MinRead))
	_, err = data.ReadFrom(io.LimitReader(body, limit))
	return data.Bytes(), b.explain(err)
}

func (b *bucket) List(ctx context.Context, dir string, fn func(Object) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	prefix := path.Join(b.prefix, dir) + "/"
	for o := range b.client.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: prefix, Recursive: true}) {
		if o.Err != nil {
			return b.explain(o.Err)
		}
		if err := fn(Object{dir + "/" + strings.TrimPrefix(o.Key, prefix), o.Size, o.LastModified}); err != nil {
			return err
		}
	}
	return ctx.Err() // The list ends silently when it is cancelled.
}

func (b *bucket) Delete(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, requestTime)
	defer cancel()
	return b.explain(b.client.RemoveObject(ctx, b.name, path.Join(b.prefix, name), minio.RemoveObjectOptions{}))
}

func (b *bucket) explain(err error) error {
	switch minio.ToErrorResponse(err).Code {
	case minio.NoSuchKey:
		return fs.ErrNotExist
	case minio.NoSuchBucket:
		return fmt.Errorf("bucket %s does not exist at %s; create it first", b.name, b.client.EndpointURL().Host)
	case minio.AccessDenied, minio.InvalidAccessKeyID, minio.SignatureDoesNotMatch:
		return fmt.Errorf("%s: %w; check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or the role, and its rights", b, err)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", b, err)
	}
	return nil
}
