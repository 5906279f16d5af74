package server

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/switchyard-dev/switchyard/api/externalscaler"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/base/certs"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/grpctest"
)

func addOne(t *testing.T, s *Server, key, namespace, queue string) {
	t.Helper()
	req := someTask("x")
	req.Namespace, req.Queue = namespace, queue
	_, err := v1.NewTaskServiceClient(connect(t, s)).AddTasks(withKey(shortly(t), key), req)
	require.NoError(t, err)
}

func kedaTrigger(pairs ...string) *externalscaler.ScaledObjectRef {
	ref := &externalscaler.ScaledObjectRef{Name: "worker", Namespace: "kubernetes", ScalerMetadata: map[string]string{}}
	for i := 0; i < len(pairs); i += 2 {
		ref.ScalerMetadata[pairs[i]] = pairs[i+1]
	}
	return ref
}

// The names and numbers are written out, so that a change of our copy of the protocol cannot go unnoticed.
func TestKEDA_getsTheBytesOfItsProtocol(t *testing.T) {
	s := startSmall(t, func(*Config) {})
	addOne(t, s, "", "", "q")
	field := func(n protowire.Number, parts ...string) string {
		return string(protowire.AppendString(protowire.AppendTag(nil, n, protowire.BytesType), strings.Join(parts, "")))
	}
	ref := field(1, "worker") + field(2, "kubernetes") + field(3, field(1, "queue"), field(2, "q"))
	const one = "\x10\x01" + "\x19\x00\x00\x00\x00\x00\x00\xf0\x3f" // as the integer in field 2 and the double in field 3
	for method, c := range map[string]struct{ request, response string }{
		"IsActive":      {ref, "\x08\x01"},
		"GetMetricSpec": {ref, field(1, field(1, "switchyard-workers"), one)},
		"GetMetrics":    {field(1, ref) + field(2, "switchyard-workers"), field(1, field(1, "switchyard-workers"), one)},
	} {
		var req, resp emptypb.Empty
		req.ProtoReflect().SetUnknown([]byte(c.request))
		require.NoError(t, connect(t, s).Invoke(shortly(t), "/externalscaler.ExternalScaler/"+method, &req, &resp))
		require.Equal(t, c.response, string(resp.ProtoReflect().GetUnknown()), method)
	}
}

func TestKEDA_needsTheRightToReadTheQueue(t *testing.T) {
	s := startSmall(t, func(*Config) {})
	_, admin := addKey(t, s, "", "", access.Admin)
	_, other := addKey(t, s, admin, "ns", access.Read, "other")
	_, worker := addKey(t, s, admin, "ns", access.Work, "q")
	id, reader := addKey(t, s, admin, "ns", access.Read, "q")
	await.True(t, "the keys are known", func() bool { return s.core.Keys().Directory().ByKey(reader) != nil })
	addOne(t, s, admin, "ns", "q")
	addOne(t, s, admin, "ns", "other")

	var stream grpc.ServerStreamingClient[externalscaler.IsActiveResponse]
	for _, c := range []struct{ key, want string }{
		{"", reason.Unauthenticated}, {"swyd_nonsense", reason.Unauthenticated}, {other, reason.AccessDenied}, {worker, reason.AccessDenied}, {reader + "\n", ""},
	} {
		keda, ref := externalscaler.NewExternalScalerClient(connect(t, s)), kedaTrigger("namespace", "ns", "queue", "q", "apiKeyFromEnv", c.key)
		_, active := keda.IsActive(shortly(t), ref)
		_, metrics := keda.GetMetrics(shortly(t), &externalscaler.GetMetricsRequest{ScaledObjectRef: ref})
		var err error
		stream, err = keda.StreamIsActive(shortly(t), ref)
		require.NoError(t, err)
		_, streamed := stream.Recv()
		for _, err := range []error{active, metrics, streamed} {
			require.Equal(t, c.want, reason.Of(err), err)
			require.Equal(t, c.want == "", err == nil, err)
		}
	}

	list, err := v1.NewQueueServiceClient(connect(t, s)).ListQueueHistories(withKey(shortly(t), reader), &v1.ListQueueHistoriesRequest{Namespace: "ns", Limit: 1})
	require.NoError(t, err)
	require.Equal(t, "q", list.GetQueues()[0].GetQueue())
	require.False(t, list.GetMore(), "not even the existence of the other queue shows")

	_, err = v1.NewAccessServiceClient(connect(t, s)).RevokeKey(withKey(shortly(t), admin), &v1.RevokeKeyRequest{Id: id})
	require.NoError(t, err)
	_, err = stream.Recv()
	require.Equal(t, reason.Unauthenticated, reason.Of(err), "a stream ends with its key")
}

func TestKEDA_isKnownByItsCertificate(t *testing.T) {
	files := grpctest.NewCertificates(t)
	s := startSmall(t, func(c *Config) {
		c.TLS, c.Access.Rules = TLSConfig(files), []AccessRule{{Certificate: "keda", Can: []string{"read"}, Namespace: "ns"}}
	})
	for name, want := range map[string]string{"keda": reason.QueueNotFound, "billing": reason.AccessDenied} {
		conn := connectTo(t, s.Addr(), grpc.WithTransportCredentials(credentials.NewTLS(clientTLS(t, files, certs.Request{Name: name}))))
		_, err := externalscaler.NewExternalScalerClient(conn).IsActive(shortly(t), kedaTrigger("namespace", "ns", "queue", "q"))
		require.Equal(t, want, reason.Of(err))
	}
}

func TestKEDA_streamTellsOfTheFirstTaskAndEndsWhenTheNodeStops(t *testing.T) {
	s := startSmall(t, func(*Config) {})
	_, err := v1.NewQueueServiceClient(connect(t, s)).CreateQueue(shortly(t), &v1.CreateQueueRequest{Queue: "q"})
	require.NoError(t, err)
	keda := externalscaler.NewExternalScalerClient(connect(t, s))
	for _, bad := range []*externalscaler.ScaledObjectRef{kedaTrigger(), kedaTrigger("queue", "q", "drainTime", "soon"), kedaTrigger("queue", "q", "workersPerReplica", "0")} {
		_, err := keda.GetMetricSpec(shortly(t), bad)
		require.Error(t, err, bad)
	}
	stream, err := keda.StreamIsActive(shortly(t), kedaTrigger("queue", "q"))
	require.NoError(t, err)
	for _, want := range []bool{false, true} {
		resp, err := stream.Recv()
		require.NoError(t, err)
		require.Equal(t, want, resp.GetResult())
		addOne(t, s, "", "", "q")
	}
	s.frontend.Drain()
	_, err = stream.Recv()
	require.Equal(t, io.EOF, err, "after an error, KEDA would wait longer each time")
}

func TestKEDA_getsTheSpecWhileTheNodeCannotAnswerSoThatItsFallbackApplies(t *testing.T) {
	core := newTinyCore()
	core.setStatus(reason.New(codes.Unavailable, reason.NotReady, nil, "the store is looking for its master"))
	s := start(t, core, nil)
	keda, ref := externalscaler.NewExternalScalerClient(connect(t, s)), kedaTrigger("queue", "q", "workersPerReplica", "3", "drainTime", "1d")
	_, err := keda.GetMetrics(shortly(t), &externalscaler.GetMetricsRequest{ScaledObjectRef: ref})
	require.Equal(t, reason.NotReady, reason.Of(err))
	spec, err := keda.GetMetricSpec(shortly(t), ref)
	require.NoError(t, err)
	require.EqualValues(t, 3, spec.GetMetricSpecs()[0].GetTargetSize())
}

func TestKEDA_streamWaitsForAQueueThatItsFirstTaskCreates(t *testing.T) {
	s := startSmall(t, func(*Config) {})
	stream, err := externalscaler.NewExternalScalerClient(connect(t, s)).StreamIsActive(shortly(t), kedaTrigger("queue", "q"))
	require.NoError(t, err)
	await.True(t, "the stream has looked", func() bool {
		_, metrics := get(t, s, "/metrics")
		return strings.Contains(metrics, `"ExplainQueue"`) && strings.Contains(metrics, `"NotFound"`)
	})
	addOne(t, s, "", "", "q")
	resp, err := stream.Recv()
	require.NoError(t, err)
	require.True(t, resp.GetResult())
}

// Each trigger of the examples is put to a node as KEDA would put it, and has to ask for the one worker that is wanted.
func TestKEDA_examplesGetAnAnswer(t *testing.T) {
	s := startSmall(t, func(*Config) {})
	addOne(t, s, "", "default", "thumbnails")
	files, err := filepath.Glob("../deploy/keda/*.yaml")
	require.NoError(t, err)
	asked := map[string]bool{}
	for _, file := range files {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		for documents := yaml.NewDecoder(bytes.NewReader(text)); ; {
			var object struct {
				Spec struct {
					Triggers []struct {
						Type     string
						Metadata map[string]string
					}
				}
			}
			err := documents.Decode(&object)
			if errors.Is(err, io.EOF) {
				break
			}
			require.NoError(t, err, file)
			for _, trigger := range object.Spec.Triggers {
				asked[trigger.Type] = true
				if trigger.Type != "metrics-api" {
					resp, err := externalscaler.NewExternalScalerClient(connect(t, s)).GetMetrics(shortly(t),
						&externalscaler.GetMetricsRequest{ScaledObjectRef: &externalscaler.ScaledObjectRef{ScalerMetadata: trigger.Metadata}})
					require.NoError(t, err, file)
					require.EqualValues(t, 1, resp.GetMetricValues()[0].GetMetricValue(), file)
					continue
				}
				address, err := url.Parse(trigger.Metadata["url"])
				require.NoError(t, err)
				require.Equal(t, "https", address.Scheme, "the key is sent with every request")
				require.NotContains(t, string(text), "parameter: ca,", "KEDA ignores it with a bearer token alone")
				code, body := get(t, s, address.RequestURI())
				require.Equal(t, http.StatusOK, code, body)
				var value any
				require.NoError(t, json.Unmarshal([]byte(body), &value))
				for name := range strings.SplitSeq(trigger.Metadata["valueLocation"], ".") {
					value = value.(map[string]any)[name]
				}
				require.Equal(t, 1.0, value, file)
			}
		}
	}
	require.Equal(t, map[string]bool{"external": true, "external-push": true, "metrics-api": true}, asked)
}
