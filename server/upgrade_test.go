package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/frontend/namespaces"
	queuerows "github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/node"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// ofRelease returns the configuration of a single node on a copy of the directory that a release has written.
func ofRelease(t *testing.T, commit string) Config {
	c := DefaultConfig()
	c.Listen, c.Admin.Listen, c.DataDir = "127.0.0.1:0", "127.0.0.1:0", t.TempDir()
	out, err := exec.Command("tar", "-xzf", "../internal/test/upgrade/testdata/"+commit+".tar.gz", "-C", c.DataDir).CombinedOutput()
	require.NoError(t, err, "%s", out)
	var report struct{ Buckets int }
	text, err := os.ReadFile("../internal/test/upgrade/testdata/" + commit + ".json")
	require.NoError(t, errors.Join(err, json.Unmarshal(text, &report)))
	c.BucketCount = report.Buckets
	return c
}

// atBase returns the configuration of a single node whose store has no level, as if 1c08e9f6 had created it. register
// and stored can put more into it.
func atBase(t *testing.T, register func(*storage.Registry), stored func(*storage.Storage)) Config {
	c := DefaultConfig()
	c.Listen, c.Admin.Listen, c.DataDir, c.BucketCount = "127.0.0.1:0", "127.0.0.1:0", t.TempDir(), 16
	registry := node.Functions(namespaces.New(nil), nil)
	register(registry)
	s, err := storage.Open(t.Context(), storage.Options{Registry: registry, BucketCount: 16, OpenEngine: func(ctx context.Context, m engine.Machine) (engine.Engine, error) {
		o, err := c.nodeOptions()
		require.NoError(t, err)
		o.Engine.Machine = m
		return raftengine.Open(ctx, o.Engine)
	}})
	require.NoError(t, err)
	require.NoError(t, s.Bootstrap(t.Context()))
	stored(s)
	require.NoError(t, s.Close(t.Context()))
	return c
}

// files returns the contents of all files in a directory.
func files(t *testing.T, dir string) map[string]string {
	all := map[string]string{}
	require.NoError(t, fs.WalkDir(os.DirFS(dir), ".", func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			var content []byte
			content, err = os.ReadFile(filepath.Join(dir, path))
			all[path] = string(content)
		}
		return err
	}))
	return all
}

func replaceIn(t *testing.T, pattern, old, with string) {
	paths, _ := filepath.Glob(pattern)
	require.NotEmpty(t, paths)
	for _, path := range paths {
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		require.Contains(t, string(text), old)
		require.NoError(t, os.WriteFile(path, []byte(strings.Replace(string(text), old, with, 1)), 0o600))
	}
}

func requireUnchanged(t *testing.T, before map[string]string, dir string) {
	after := files(t, dir)
	require.Len(t, after, len(before))
	for path := range before {
		require.True(t, before[path] == after[path], "%s has changed", path)
	}
}

func TestStart_leavesADirectoryThatItCannotReadUnchanged(t *testing.T) {
	withMeta := func(row []byte) func(t *testing.T) Config {
		return func(t *testing.T) Config {
			return atBase(t, func(r *storage.Registry) {
				r.Register("put", func(tx *storage.Tx, _ []byte) ([]byte, error) {
					return nil, tx.Put(queuerows.SpaceMeta, 0, []byte("n:q:task"), row)
				})
			}, func(s *storage.Storage) {
				_, err := s.Write(t.Context(), 9, "put", nil)
				require.NoError(t, err)
			})
		}
	}
	for want, directory := range map[string]func(*testing.T) Config{
		"written by Switchyard v9.0.0": func(t *testing.T) Config {
			c := ofRelease(t, "1c08e9f6")
			replaceIn(t, c.DataDir+"/meta*.json", `"format": 1`, `"format": 99, "written_by": "v9.0.0"`)
			return c
		},
		"written by Switchyard v8.0.0": func(t *testing.T) Config {
			c := ofRelease(t, "1c08e9f6")
			replaceIn(t, c.DataDir+"/meta*.json", `"format": 1`, `"rows": ["of another type"], "format": 98, "written_by": "v8.0.0"`)
			return c
		},
		"Pebble's format 99": func(t *testing.T) Config {
			c := ofRelease(t, "15dfdb1")
			markers, _ := filepath.Glob(c.DataDir + "/rows/marker.format-version.*")
			require.NoError(t, os.Rename(markers[0], strings.TrimSuffix(markers[0], filepath.Ext(markers[0]))+".099"))
			return c
		},
		"snapshot 1: written by a newer version": func(t *testing.T) Config {
			c := ofRelease(t, "15dfdb1")
			require.NoError(t, os.MkdirAll(c.DataDir+"/snapshots/1", 0o700))
			require.NoError(t, os.WriteFile(c.DataDir+"/snapshots/1/snapshot.json", []byte(`{"version": 2}`), 0o600))
			return c
		},
		fmt.Sprint("partition meta has version ", queuerows.MetaVersion+1): withMeta([]byte{queuerows.MetaVersion + 1}),
		"before the first release": withMeta(append([]byte{1}, make([]byte, 72)...)),
		`the log calls function "matching.later"`: func(t *testing.T) Config {
			c := atBase(t, func(r *storage.Registry) {
				r.Register("matching.later", func(*storage.Tx, []byte) ([]byte, error) { return nil, nil })
			}, func(s *storage.Storage) {
				_, err := s.Write(t.Context(), 9, "matching.later", nil)
				require.NoError(t, err)
			})
			// Without them the whole log has to be replayed.
			require.NoError(t, errors.Join(os.RemoveAll(c.DataDir+"/rows"), os.RemoveAll(c.DataDir+"/snapshots")))
			return c
		},
	} {
		t.Run(want, func(t *testing.T) {
			c := directory(t)
			before := files(t, c.DataDir)
			_, err := New(c, nil)
			require.ErrorContains(t, err, want)
			_, checked := CheckDataFormat(c.DataDir)
			require.Error(t, checked)
			assert.ErrorContains(t, err, checked.Error(), "a check says the same")
			requireUnchanged(t, before, c.DataDir)
		})
	}
}

func TestStart_beginsNoMigrationThatItCannotServeAfter(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer taken.Close()
	for want, change := range map[string]func(*Config){
		"there are no credentials":      func(c *Config) { c.Listen = "0.0.0.0:0" },
		"no such file":                  func(c *Config) { c.Access.RootKeyFile = filepath.Join(t.TempDir(), "missing") },
		"console.listen":                func(c *Config) { c.Console.Listen = taken.Addr().String() },
		"was created with bucket_count": func(c *Config) { c.BucketCount++ },
	} {
		c := ofRelease(t, "15dfdb1")
		before := files(t, c.DataDir)
		change(&c)
		_, err := New(c, nil)
		require.ErrorContains(t, err, want)
		requireUnchanged(t, before, c.DataDir)
	}
}

func TestCheckDataFormat_tellsTheReleasesApartByContent(t *testing.T) {
	tried := ofRelease(t, "15dfdb1")
	replaceIn(t, tried.DataDir+"/meta.json", `"format": 1`, `"format": 1, "copy_first": true`) // as a start of 1c08e9f6 leaves it
	for dir, want := range map[string]DataFormat{
		ofRelease(t, "15dfdb1").DataDir:  {1, "15dfdb1", true},
		tried.DataDir:                    {1, "15dfdb1", true},
		ofRelease(t, "1c08e9f6").DataDir: {2, "1c08e9f6 or later", false},
	} {
		got, err := CheckDataFormat(dir)
		require.NoError(t, err)
		assert.Equal(t, want, got)
	}
}

// serveUntil runs a node until the function that it returns is called.
func serveUntil(t *testing.T, c Config) (*Server, func()) {
	s, err := New(c, nil)
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		assert.NoError(t, s.Run(ctx))
	}()
	stop := func() { cancel(); <-done }
	t.Cleanup(stop)
	await.True(t, "the node is ready", func() bool { return s.Ready() == nil })
	return s, stop
}

func TestUpgrade_aSingleNodeKeepsTheOldFormatsUntilItIsFinished(t *testing.T) {
	c := atBase(t, func(*storage.Registry) {}, func(*storage.Storage) {})
	c.Admin = AdminConfig{Shared: true}
	s, stop := serveUntil(t, c)
	conn := connect(t, s)
	metaVersion := func() (version byte) {
		_, err := v1.NewTaskServiceClient(conn).AddTasks(t.Context(), &v1.AddTasksRequest{Queue: "q", Tasks: []*v1.TaskSpec{{Kind: "k"}}})
		require.NoError(t, err)
		require.NoError(t, s.core.(*node.Single).Storage.ScanAll(t.Context(), queuerows.SpaceMeta, func(r storage.Row) bool { version = r.Value[0]; return true }))
		return version
	}
	needsRows := &v1.GetServerInfoRequest{Require: []string{"keys", "extensible_rows"}}

	assert.Less(t, metaVersion(), byte(queuerows.MetaVersion))
	assert.Contains(t, files(t, c.DataDir)["meta.json"], `"format": 1`)
	info, err := v1.NewServerServiceClient(conn).GetServerInfo(t.Context(), &v1.GetServerInfoRequest{})
	require.NoError(t, err)
	assert.EqualValues(t, feature.Base, info.Level)
	assert.Contains(t, info.PendingFeatures, "extensible_rows")
	_, err = v1.NewServerServiceClient(conn).GetServerInfo(t.Context(), needsRows)
	assert.Equal(t, reason.FeatureNotEnabled, reason.Of(err))
	assert.ErrorContains(t, err, "switchyard cluster upgrade finish")

	// A program that was written for an earlier release may name that one's level.
	for _, c := range []struct{ asked, from, to feature.Level }{
		{feature.ExtensibleRows, feature.Base, feature.ExtensibleRows},
		{0, feature.ExtensibleRows, feature.Newest},
		{0, feature.Newest, feature.Newest},
		{feature.ExtensibleRows, feature.Newest, feature.Newest},
	} {
		finished, err := v1.NewUpgradeServiceClient(conn).FinishUpgrade(t.Context(), &v1.FinishUpgradeRequest{Level: uint32(c.asked)})
		require.NoError(t, err)
		assert.Equal(t, []uint32{uint32(c.from), uint32(c.to)}, []uint32{finished.PreviousLevel, finished.Level})
	}
	assert.EqualValues(t, queuerows.MetaVersion, metaVersion(), "a partition that is loaded follows at once")
	_, err = v1.NewServerServiceClient(conn).GetServerInfo(t.Context(), needsRows)
	assert.NoError(t, err)
	stop()
	format, err := CheckDataFormat(c.DataDir)
	require.NoError(t, err)
	assert.EqualValues(t, feature.Newest, format.Level)
}

func TestServerInfo_tellsANewerClientWhatTheServerLacks(t *testing.T) {
	c := DefaultConfig()
	c.Listen, c.Admin.Listen, c.Memory, c.Limits.PayloadBytes = "127.0.0.1:0", "127.0.0.1:0", true, 12345
	s, _ := serveUntil(t, c)
	get := func(query string) (code int, answer map[string]any) {
		resp, err := http.Get("http://" + s.Addr() + "/v1/server" + query)
		require.NoError(t, err)
		defer resp.Body.Close()
		require.NoError(t, json.NewDecoder(resp.Body).Decode(&answer))
		return resp.StatusCode, answer
	}
	_, info := get("")
	assert.EqualValues(t, feature.Newest, info["level"], "a new installation starts there")
	assert.Len(t, info["features"], len(feature.All))
	assert.EqualValues(t, 12345, info["limits"].(map[string]any)["payloadBytes"])
	code, refusal := get("?require=keys&require=teleportation")
	assert.Equal(t, []any{http.StatusNotImplemented, reason.UnknownFeature}, []any{code, refusal["reason"]})

	for _, method := range []string{"/switchyard.v1.TaskService/Teleport", "/switchyard.v1.ClusterService/Teleport", "/switchyard.v9.Later/Teleport"} {
		err := connect(t, s).Invoke(t.Context(), method, &v1.GetServerInfoRequest{}, &v1.GetServerInfoResponse{})
		assert.Equal(t, codes.Unimplemented, status.Code(err), "also where operators are not served: %v", err)
	}
	_, err := v1.NewUpgradeServiceClient(connect(t, s)).FinishUpgrade(t.Context(), &v1.FinishUpgradeRequest{})
	assert.Equal(t, reason.AdminOnly, reason.Of(err))
}

func TestUpgrade_everyPartOfANewClusterIsAtTheNewestLevel(t *testing.T) {
	c := newTestCluster(t)
	first := c.add("n1", "s1", allRoles...)
	front := c.add("front", "", RoleFrontend)
	c.bootstrap(front)
	assert.Equal(t, feature.Newest, front.member.Upgrades().Gate().Level())
	assert.Equal(t, feature.Newest, first.member.Storage.Status().Level)

	later := c.add("n2", "s2", RoleStorage)
	await.True(t, "the nodes see each other", func() bool { return len(first.member.Members.View().Nodes()) == 3 })
	_, err := v1.NewClusterServiceClient(connect(t, first.Server)).AddReplicaSet(t.Context(), &v1.AddReplicaSetRequest{Name: "s2"})
	require.NoError(t, err)
	await.True(t, "the added replica set has the level", func() bool { return later.member.Storage.Status().Level == feature.Newest })

	c.end("front")
	await.True(t, "a node without storage still counts when it is down", func() bool {
		resp, err := v1.NewUpgradeServiceClient(connect(t, first.Server)).DescribeUpgrade(t.Context(), &v1.DescribeUpgradeRequest{})
		return err == nil && len(resp.Nodes) == 3 && resp.Nodes[0].Name == "front" && resp.Nodes[0].Down
	})
}

func TestUpgrade_anOlderNodeCannotTakePartitionsButAnOlderProgramCanWrite(t *testing.T) {
	c := newTestCluster(t)
	n := c.add("n1", "s1", allRoles...)
	c.bootstrap(n)
	conn, err := grpc.NewClient(n.member.Address(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	defer conn.Close()
	calls, err := v1.NewStorageServiceClient(conn).Calls(t.Context()) // without a level, as from 1c08e9f6
	require.NoError(t, err)
	for function, want := range map[string]shard.Code{"matching.take": shard.InvalidConfig, "users.own": shard.FunctionNotFound} {
		call := &v1.StorageCall{Id: 1, Kind: v1.StorageCallKind_STORAGE_CALL_KIND_WRITE, Bucket: 1, Function: function}
		require.NoError(t, calls.Send(&v1.CallsRequest{Calls: []*v1.StorageCall{call}}))
		resp, err := calls.Recv()
		require.NoError(t, err)
		assert.ErrorIs(t, storage.DecodeError(resp.GetResults()[0].GetError()), want, function)
	}
}

func TestNames_ofDotsCannotBeCreated(t *testing.T) {
	c := DefaultConfig()
	c.Listen, c.Admin.Listen, c.Memory = "127.0.0.1:0", "127.0.0.1:0", true
	s, _ := serveUntil(t, c)
	conn := connect(t, s)
	for _, n := range []struct{ namespace, queue, want string }{{"", ".", reason.InvalidQueueName}, {"", "..", reason.InvalidQueueName}, {"..", "q", reason.InvalidNamespace}} {
		_, err := v1.NewQueueServiceClient(conn).CreateQueue(t.Context(), &v1.CreateQueueRequest{Namespace: n.namespace, Queue: n.queue})
		assert.Equal(t, n.want, reason.Of(err))
		_, err = v1.NewTaskServiceClient(conn).AddTasks(t.Context(), &v1.AddTasksRequest{Namespace: n.namespace, Queue: n.queue, Tasks: []*v1.TaskSpec{{Kind: "k"}}})
		assert.Equal(t, n.want, reason.Of(err))
	}
}
