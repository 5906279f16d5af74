package hotpath

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/wal"
)

// disk is the real file system of the log, and knows which writes a power cut would spare.
type disk struct {
	wal.FS
	mu      sync.Mutex
	writes  int    // so far
	durable []byte // the writes that a sync has covered
	newest  int    // the number of the last of these
}

type file struct {
	wal.File
	disk     *disk
	unsynced []byte
	last     int
}

func (d *disk) Open(name string, write bool) (wal.File, error) { return d.wrap(d.FS.Open(name, write)) }
func (d *disk) Create(name string) (wal.File, error)           { return d.wrap(d.FS.Create(name)) }

func (d *disk) wrap(f wal.File, err error) (wal.File, error) {
	if err != nil {
		return nil, err
	}
	return &file{File: f, disk: d}, nil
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
	time.Sleep(2 * time.Millisecond) // An answer that does not wait gets ahead.
	err := f.File.Sync()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.durable, d.newest = append(d.durable, data...), max(d.newest, last)
	return err
}

func (d *disk) has(text string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return bytes.Contains(d.durable, []byte(text))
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
	d := &disk{FS: wal.OS}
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
	address := startNode(t)
	var callers sync.WaitGroup
	for caller := range 24 {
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
				if !assert.NoError(t, add(payload)) || !assert.True(t, disk.has(payload), "%s is not on disk", payload) {
					return
				}
			}
		})
	}
	callers.Wait()
}

func TestLeasesAndCompletions_areAcknowledgedOnlyAfterTheirSyncs(t *testing.T) {
	disk := watchDisk(t)
	address := startNode(t)
	client := dial(t, address, "q")
	_, err := client.AddMany(context.Background(), "q", []switchyard.Task{{Kind: "k"}, {Kind: "k"}, {Kind: "k"}, {Kind: "k"}})
	require.NoError(t, err)
	defer http.DefaultClient.CloseIdleConnections()
	call := func(path, body string, response any) {
		require.True(t, disk.syncsDuring(func() {
			require.NoError(t, post(http.DefaultClient, "http://"+address+"/v1/namespaces/default/queues/q/tasks:"+path, body, response))
		}), "%s was answered before its sync", path)
	}
	for range 5 {
		var polled struct {
			Tasks []struct {
				Token string `json:"leaseToken"`
			}
		}
		call("poll", `{}`, &polled)
		require.Len(t, polled.Tasks, 1)
		call("complete", `{"lease_tokens":["`+polled.Tasks[0].Token+`"]}`, new(any))
	}
}
