package archive

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"
)

const (
	// requestTime bounds one attempt to transfer an object.
	requestTime = 5 * time.Minute
	// stallTime is how long the next stallBytes of a download, or the next page of a list, may take.
	stallTime  = time.Minute
	stallBytes = 32 << 10
)

// bucket is a location in S3, or in a service like it.
type bucket struct {
	client       minio.Core
	name, prefix string
	credentials  *awsCredentials
	// reached is set once a request has succeeded.
	reached atomic.Bool
}

func newBucket(where string, getenv func(string) string, notify func(string)) (Location, error) {
	name, prefix, _ := strings.Cut(where, "/")
	if strings.Contains(name, "@") {
		return nil, errors.New("an S3 location takes no credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
	}
	if err := s3utils.CheckValidBucketNameStrict(name); err != nil {
		return nil, fmt.Errorf("%.80q is not the name of a bucket: %w; a server's address belongs in AWS_ENDPOINT_URL", name, err)
	}
	settings := readAWSSettings(getenv, notify)
	endpoint, err := url.Parse(cmp.Or(settings.endpoint("S3"), "https://s3.amazonaws.com"))
	if err != nil || (endpoint.Scheme != "http" && endpoint.Scheme != "https") || endpoint.Host == "" || strings.Trim(endpoint.Path, "/") != "" {
		return nil, errors.New("AWS_ENDPOINT_URL, or the profile's endpoint_url, must be like https://HOST or http://HOST:PORT, without a path")
	}
	transport, err := settings.transport()
	if err != nil {
		return nil, err
	}
	b := &bucket{name: name, prefix: strings.TrimPrefix(path.Clean("/"+prefix), "/"), credentials: &awsCredentials{settings: settings}}
	// The library needs a second attempt to follow a bucket to its region. It does not repeat the reading of a body.
	client, err := minio.NewCore(endpoint.Host, &minio.Options{
		Secure: endpoint.Scheme == "https", Region: settings.bucketRegion(), Creds: credentials.New(b.credentials), MaxRetries: 2,
		Transport: regionFallback{transport, settings.get("region")},
	})
	if err != nil {
		return nil, err
	}
	// The library's default is on, which can miss a private endpoint.
	client.SetS3EnableDualstack(settings.isOn("use_dualstack_endpoint") || strings.Contains(endpoint.Host, ".dualstack.") || onlyIPv6())
	b.client = *client
	return retrying{b, notify}, nil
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
	stalled := time.AfterFunc(stallTime, cancel)
	defer stalled.Stop()
	for rest, n := io.LimitReader(body, limit), int64(stallBytes); err == nil && n == stallBytes; stalled.Reset(stallTime) {
		n, err = data.ReadFrom(io.LimitReader(rest, stallBytes))
	}
	if err != nil {
		return nil, errorOf(errPassing, "%s: the download of %s broke off: %v", b, name, err)
	}
	return data.Bytes(), b.explain(nil)
}

func (b *bucket) List(ctx context.Context, dir string, fn func(Object) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stalled := time.AfterFunc(stallTime, cancel)
	defer stalled.Stop()
	prefix := path.Join(b.prefix, dir) + "/"
	for o := range b.client.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: prefix, Recursive: true}) {
		stalled.Reset(stallTime)
		if o.Err != nil {
			return b.explain(o.Err)
		}
		if err := fn(Object{dir + "/" + strings.TrimPrefix(o.Key, prefix), o.Size, o.LastModified}); err != nil {
			return err
		}
	}
	return b.explain(ctx.Err()) // The list ends silently when it is cancelled.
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
	case minio.AccessDenied, minio.InvalidAccessKeyID, minio.SignatureDoesNotMatch, "ExpiredToken", "InvalidToken":
		return fmt.Errorf("%s: %w; %v", b, err, b.credentials.advice.Load())
	case "RequestTimeTooSkewed":
		return fmt.Errorf("%s: %w; check the clock of this machine", b, err)
	}
	switch {
	case err == nil:
		b.reached.Store(true)
		return nil
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return fmt.Errorf("%s: %w; name the authority's certificate in AWS_CA_BUNDLE", b, err)
	case passing(err, b.reached.Load()):
		return errorOf(errPassing, "%s: %v", b, err)
	}
	return fmt.Errorf("%s: %w", b, err)
}

// passing reports whether an error may go away by itself. Until a service has been reached, one that looks like a wrong setting
// is taken for that.
func passing(err error, reached bool) bool {
	if answer, ok := errors.AsType[minio.ErrorResponse](err); ok {
		status := answer.StatusCode
		return (status >= http.StatusInternalServerError && status != http.StatusNotImplemented && status != http.StatusInsufficientStorage) ||
			status == http.StatusRequestTimeout || status == http.StatusTooManyRequests ||
			slices.Contains([]string{"RequestTimeout", "IncompleteBody", "BadDigest", "OperationAborted", "SlowDown", "Throttling"}, answer.Code)
	}
	if name, ok := errors.AsType[*net.DNSError](err); ok {
		return reached || !name.IsNotFound
	}
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return reached || op.Op != "remote error" // a refused TLS handshake
	}
	if request, ok := errors.AsType[*url.Error](err); ok {
		return reached || (!errors.As(request, new(*tls.CertificateVerificationError)) && !errors.Is(request, http.ErrSchemeMismatch))
	}
	return reached || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
}

// onlyIPv6 reports whether this machine has no IPv4 address from which to reach the other endpoints.
func onlyIPv6() bool {
	addresses, err := net.InterfaceAddrs()
	return err == nil && !slices.ContainsFunc(addresses, func(a net.Addr) bool {
		n, ok := a.(*net.IPNet)
		return ok && n.IP.To4() != nil && n.IP.IsGlobalUnicast()
	})
}
