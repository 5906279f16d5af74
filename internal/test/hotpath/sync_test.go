package hotpath

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/net/link"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/wal"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// disk is the real file system of the log, and knows which writes a power cut would spare.
type disk struct {
	wal.FS
	mu      sync.Mutex
	writes  int               // so far
	durable map[string][]byte // the writes that a sync has covered, by directory
	newest  int               // the number of the last of these
}

type file struct {
	wal.File
	disk     *disk
	dir      string
	unsynced []byte
	last     int
}

func (d *disk) Open(name string, write bool) (wal.File, error) {
	f, err := d.FS.Open(name, write)
	return d.wrap(name, f, err)
}

func (d *disk) Create(name string) (wal.File, error) {
	f, err := d.FS.Create(name)
	return d.wrap(name, f, err)
}

func (d *disk) wrap(name string, f wal.File, err error) (wal.File, error) {
	if err != nil {
		return nil, err
	}
	return &file{File: f, disk: d, dir: filepath.Dir(name)}, nil
}

func (f *file) WriteAt(p []byte, at int64) (int, error) {
	n, err := f.File.WriteAt(p, at)
	if data := bytes.TrimRight(p[:n], "\x00"); len(data) > 0 { // New segments are filled with zeros.
		f.disk.mu.Lock()
		defer f.disk.mu.Unlock()
		f.disk.writes++
		f.unsynced, f.last = append(f.unsynced, data...), f.disk.writes
	}
	return n, err
}

func (f *file) Sync() error {
	d := f.disk
	d.mu.Lock()
	data, last := f.unsynced, f.last
	f.unsynced = nil
	d.mu.Unlock()
	time.Sleep(time.Millisecond + rand.N(3*time.Millisecond)) // An answer that does not wait gets ahead, whichever member is last.
	err := f.File.Sync()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.durable[f.dir] = append(d.durable[f.dir], data...)
	d.newest = max(d.newest, last)
	return err
}

// copies returns how many nodes would keep a text.
func (d *disk) copies(text string) (n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, log := range d.durable {
		if bytes.Contains(log, []byte(text)) {
			n++
		}
	}
	return n
}

// syncsDuring reports whether a write was both made and synced while fn ran.
func (d *disk) syncsDuring(fn func()) bool {
	d.mu.Lock()
	before := d.writes
	d.mu.Unlock()
	fn()
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.newest > before
}

func watchDisk(t *testing.T) *disk {
	d := &disk{FS: wal.OS, durable: map[string][]byte{}}
	wal.OS = d
	t.Cleanup(func() { wal.OS = d.FS })
	return d
}

func post(client *http.Client, url, body string, response any) error {
	resp, err := client.Post(url, "application/json", strings.NewReader(body))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", url, resp.Status)
	}
	return json.NewDecoder(resp.Body).Decode(response)
}

func TestAdd_isAcknowledgedOnlyAfterItsSync(t *testing.T) {
	disk := watchDisk(t)
	addsAreSynced(t, disk, startNode(t))
}

func TestAdd_isAcknowledgedOnlyAfterAMajoritysSync(t *testing.T) {
	disk := watchDisk(t)
	addsAreSynced(t, disk, startCluster(t, 1, 3).addresses...)
}

// addsAreSynced adds at every node over every protocol.
func addsAreSynced(t *testing.T, disk *disk, addresses ...string) {
	var callers sync.WaitGroup
	for caller := range 24 {
		address := addresses[caller/3%len(addresses)]
		var options []switchyard.DialOption
		if caller%3 == 1 {
			options = append(options, switchyard.WithGRPCOnly())
		}
		queue := fmt.Sprint("q", caller%2)
		client, web := dial(t, address, queue, options...), &http.Client{Transport: &http.Transport{}}
		defer web.CloseIdleConnections()
		add := func(payload string) error {
			if caller%3 == 2 {
				return post(web, "http://"+address+"/v1/namespaces/default/queues/"+queue+"/tasks:add", `{"tasks":[{"kind":"k","text":"`+payload+`"}]}`, new(any))
			}
			_, err := client.Add(t.Context(), queue, switchyard.Task{Kind: "k", Payload: []byte(payload)})
			return err
		}
		callers.Go(func() {
			for i := range 40 {
				payload := fmt.Sprintf("(task %d of caller %d)", i, caller)
				err := await.Poll(t.Context(), time.Minute, time.Second, func() error { return add(payload) }) // through elections
				if !assert.NoError(t, err) || !assert.Greater(t, disk.copies(payload), len(addresses)/2, "copies of %s on disk", payload) {
					return
				}
			}
		})
	}
	callers.Wait()
}

// overHTTP makes the calls of TaskService on the queue at a URL, over one connection.
type overHTTP struct {
	grpc.ClientConnInterface
	client *http.Client
	url    string
}

func (h overHTTP) Invoke(_ context.Context, method string, request, response any, _ ...grpc.CallOption) error {
	verb := strings.ToLower(strings.TrimSuffix(strings.TrimSuffix(path.Base(method), "Tasks"), "Leases"))
	body, err := protojson.Marshal(request.(proto.Message))
	if err != nil {
		return err
	}
	var answer json.RawMessage
	if err := post(h.client, h.url+"/tasks:"+verb, string(body), &answer); err != nil {
		return err
	}
	return protojson.Unmarshal(answer, response.(proto.Message))
}

func TestWorkersCalls_areAcknowledgedOnlyAfterTheirSyncs(t *testing.T) {
	disk := watchDisk(t)
	address, ctx, web := startNode(t), t.Context(), &http.Client{Transport: &http.Transport{}}
	defer web.CloseIdleConnections()
	sdk := link.NewClient(link.ClientOptions{Codec: encoding.GetCodecV2("proto"), MaxMessage: 1 << 20, Dial: func(ctx context.Context) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	}})
	defer sdk.Close()
	for queue, tasks := range map[string]v1.TaskServiceClient{
		"link": v1.NewTaskServiceClient(sdk),
		"grpc": dial(t, address, "grpc", switchyard.WithGRPCOnly()).TaskService(),
		"http": v1.NewTaskServiceClient(overHTTP{client: web, url: "http://" + address + "/v1/namespaces/default/queues/http"}),
	} {
		// Nothing else writes meanwhile, so the sync is that of the call.
		synced := func(verb string, call func() error) {
			require.True(t, disk.syncsDuring(func() { require.NoError(t, call()) }), "%s: %s was answered before its sync", queue, verb)
		}
		var tokens [][]byte
		poll := func() error {
			resp, err := tasks.PollTasks(ctx, &v1.PollTasksRequest{Queue: queue, MaxTasks: 1})
			require.Len(t, resp.GetTasks(), 1, err)
			tokens = [][]byte{resp.Tasks[0].LeaseToken}
			return err
		}
		// By the later rounds, the HTTP connection counts as busy.
		for range 4 {
			_, err := tasks.AddTasks(ctx, &v1.AddTasksRequest{Queue: queue, Tasks: []*v1.TaskSpec{{Kind: "k"}, {Kind: "k"}, {Kind: "k"}}})
			require.NoError(t, err)
			synced("poll", poll)
			synced("extend", func() error {
				extension := &v1.ExtendLeasesRequest_Extension{LeaseToken: tokens[0], LeaseTime: durationpb.New(time.Hour)}
				_, err := tasks.ExtendLeases(ctx, &v1.ExtendLeasesRequest{Queue: queue, Extensions: []*v1.ExtendLeasesRequest_Extension{extension}})
				return err
			})
			synced("complete", func() error {
				_, err := tasks.CompleteTasks(ctx, &v1.CompleteTasksRequest{Queue: queue, LeaseTokens: tokens})
				return err
			})
			synced("poll", poll)
			synced("complete and poll", func() error {
				resp, err := tasks.PollTasks(ctx, &v1.PollTasksRequest{Queue: queue, Complete: &v1.CompleteTasksRequest{LeaseTokens: tokens}})
				require.Len(t, resp.GetCompleted().GetResults(), 1, err)
				tokens = [][]byte{resp.Tasks[0].LeaseToken}
				return reason.FromItem(resp.Completed.Results[0].Error)
			})
			synced("fail", func() error {
				failure := &v1.FailTasksRequest_Failure{LeaseToken: tokens[0], Error: "no", NotRetryable: true}
				_, err := tasks.FailTasks(ctx, &v1.FailTasksRequest{Queue: queue, Failures: []*v1.FailTasksRequest_Failure{failure}})
				return err
			})
		}
	}
}

func TestWorkersCalls_areAcknowledgedOnlyAfterAMajoritysSync(t *testing.T) {
	disk := watchDisk(t)
	ctx := t.Context()
	addresses := startCluster(t, 1, 3).addresses
	// Each call leaves a text of its own in the log.
	synced := func(texts ...string) {
		for _, text := range texts {
			require.Greater(t, disk.copies(text), 1, "copies of %s on disk", text)
		}
	}
	for round := range 12 {
		queue := fmt.Sprint("q", round)
		client := dial(t, addresses[round%3], queue)
		tasks := client.TaskService()
		text := func(what string) string { return fmt.Sprintf("(%s %d)", what, round) }
		completion := func(token []byte, result string) *v1.CompleteTasksRequest {
			return &v1.CompleteTasksRequest{Queue: queue, LeaseTokens: [][]byte{token}, Results: []*v1.Value{{Payload: []byte(text(result))}}}
		}
		poll := func(worker string, complete *v1.CompleteTasksRequest) []byte {
			resp, err := tasks.PollTasks(ctx, &v1.PollTasksRequest{Queue: queue, Identity: text(worker), Complete: complete, Wait: durationpb.New(0)})
			require.Len(t, resp.GetTasks(), 1, err)
			synced(text(worker))
			return resp.Tasks[0].LeaseToken
		}
		await.NoError(t, "the level allows it", func() error { _, err := client.ServerInfo(ctx, "complete_and_poll"); return err })
		_, err := client.AddMany(ctx, queue, slices.Repeat([]switchyard.Task{{Kind: "k"}}, 3))
		require.NoError(t, err)

		token := poll("second", completion(poll("first", nil), "piggybacked"))
		synced(text("piggybacked"))
		_, err = tasks.CompleteTasks(ctx, completion(token, "result"))
		require.NoError(t, err)
		synced(text("result"))
		_, err = tasks.FailTasks(ctx, &v1.FailTasksRequest{Queue: queue, Failures: []*v1.FailTasksRequest_Failure{{LeaseToken: poll("third", nil), Error: text("error")}}})
		require.NoError(t, err)
		synced(text("error"))
	}
}
