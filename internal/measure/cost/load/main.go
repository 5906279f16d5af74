// Command load is the client side of `make cost`. It is built against the SDK of each commit that is compared, so
// this file uses only what the first release had.
//
//	load ADDRESS[,ADDRESS...] SCENARIO TASKS PAYLOAD_BYTES
//
// It prepares the scenario, prints "ready" and waits for a line. Then it does the work, prints "done" and waits for the
// end of its input. The caller reads its counters during both pauses.
package main

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

const (
	queue     = "cost"
	batchSize = 1000
	// largeBatchSize keeps a request with large payloads within its limit.
	largeBatchSize = 100
)

var task = switchyard.Task{Kind: "cost", Payload: make([]byte, 256)}

// scenario says who takes part. Each adder and each worker has its own client, and so its own connection.
type scenario struct {
	adders, batch        int
	workers, concurrency int
	backlog              bool // The tasks are added beforehand.
	spread               bool // Each task goes to a queue of its own.
	// dial connects an adder or a worker without the SDK. Such a worker polls and completes batch tasks at a time.
	dial func(address string) (caller, error)
	// workload is that of the SDK's callers. The default is bare.
	workload workload
}

// workload says which features the tasks use.
type workload interface {
	// queueConfig returns nil if the first add is to create the queue.
	queueConfig() *switchyard.QueueConfig
	newTask() switchyard.Task
	handle(*switchyard.Job)
}

// bare tasks have only a kind and a payload.
type bare struct{}

func (bare) queueConfig() *switchyard.QueueConfig { return nil }
func (bare) newTask() switchyard.Task             { return nextTask() }
func (bare) handle(*switchyard.Job)               {}

var scenarios = map[string]scenario{
	"caller":  {adders: 1, batch: 1},
	"adders":  {adders: 64, batch: 1},
	"workers": {adders: 8, batch: 1, workers: 64, concurrency: 1},
	"batches": {adders: 1, batch: batchSize},
	"drain":   {workers: 1, concurrency: 64, backlog: true},
	"queues":  {adders: 64, batch: 1, spread: true},

	"grpc":         {adders: 64, batch: 1, dial: dialGRPC},
	"http":         {adders: 64, batch: 1, dial: dialHTTP},
	"http-batches": {adders: 1, batch: batchSize, dial: dialHTTP},
	"http-drain":   {workers: 4, batch: 100, backlog: true, dial: dialHTTP},
}

func main() {
	log.SetFlags(0)
	if len(os.Args) != 5 {
		log.Fatal("usage: load ADDRESS[,ADDRESS...] SCENARIO TASKS PAYLOAD_BYTES")
	}
	s, ok := scenarios[os.Args[2]]
	tasks, err := strconv.ParseInt(os.Args[3], 10, 64)
	if !ok || err != nil {
		log.Fatalf("no scenario %q with %q tasks", os.Args[2], os.Args[3])
	}
	payloadBytes, err := strconv.Atoi(os.Args[4])
	if err != nil {
		log.Fatal(err)
	}
	if payloadBytes != len(task.Payload) {
		s.useLargePayloads(payloadBytes)
	}
	if s.workload == nil {
		s.workload = bare{}
	}
	if err := s.run(os.Args[1], tasks); err != nil {
		log.Fatal(err)
	}
}

// useLargePayloads gives the SDK's tasks random bytes, since the store would compress zeros to nothing.
func (s *scenario) useLargePayloads(size int) {
	payloads = make([][]byte, 64)
	for i := range payloads {
		payloads[i] = make([]byte, size)
		_, _ = rand.Read(payloads[i]) // It has no errors.
	}
	backlogBatch = largeBatchSize
	if s.adders > 0 {
		s.batch = min(s.batch, largeBatchSize)
	}
}

var (
	payloads     = [][]byte{task.Payload}
	payloadsUsed atomic.Uint64
	backlogBatch = batchSize
)

// nextTask returns a task with the next of the payloads.
func nextTask() switchyard.Task {
	t := task
	t.Payload = payloads[payloadsUsed.Add(1)%uint64(len(payloads))]
	return t
}

func (s scenario) run(address string, tasks int64) error {
	ctx := context.Background()
	// The SDK waits for the server to start.
	first, err := s.dialSDK(address)
	if err != nil {
		return err
	}
	if err := first.add(ctx, "connect", 1); err != nil {
		return err
	}
	if config := s.workload.queueConfig(); config != nil {
		if _, err := first.(*sdkCaller).client.Queues().Create(ctx, queue, *config); err != nil {
			return err
		}
	}
	// The SDK gets all addresses. Other callers are spread over them.
	dial := s.dial
	targets := strings.Split(address, ",")
	if dial == nil {
		dial = s.dialSDK
		targets = []string{address}
	}
	callers := make([]caller, s.adders+s.workers)
	for i := range callers {
		if callers[i], err = dial(targets[i%len(targets)]); err != nil {
			return err
		}
		if err := callers[i].add(ctx, "connect", 1); err != nil {
			return err
		}
	}
	if s.backlog {
		if err := (scenario{batch: backlogBatch}).add(ctx, first, counter(tasks)); err != nil {
			return err
		}
	}
	input := bufio.NewReader(os.Stdin)
	fmt.Println("ready")
	if _, err := input.ReadString('\n'); err != nil {
		return err
	}

	group, ctx := errgroup.WithContext(ctx)
	toAdd, toComplete := counter(tasks), counter(tasks)
	for _, c := range callers[:s.adders] {
		group.Go(func() error { return s.add(ctx, c, toAdd) })
	}
	working, stop := context.WithCancel(ctx)
	defer stop()
	completed := func(n int) {
		if toComplete.Add(-int64(n)) == 0 {
			stop()
		}
	}
	for _, c := range callers[s.adders:] {
		group.Go(func() error { return c.(worker).work(working, s, completed) })
	}
	if err := group.Wait(); err != nil {
		return err
	}
	fmt.Println("done")
	_, err = io.Copy(io.Discard, input)
	return err
}

func counter(n int64) *atomic.Int64 {
	var c atomic.Int64
	c.Store(n)
	return &c
}

// add adds tasks until none are left.
func (s scenario) add(ctx context.Context, c caller, left *atomic.Int64) error {
	for {
		n, to := left.Add(-int64(s.batch)), queue
		if n < 0 {
			return nil
		}
		if s.spread {
			to += strconv.FormatInt(n, 10)
		}
		if err := c.add(ctx, to, s.batch); err != nil {
			return err
		}
	}
}

// caller is a connection in one of the protocols. It lasts until the program ends.
type caller interface {
	add(ctx context.Context, queue string, tasks int) error
}

// worker is a caller that can also complete tasks, until ctx ends.
type worker interface {
	work(ctx context.Context, s scenario, completed func(tasks int)) error
}

type sdkCaller struct {
	client   *switchyard.Client
	workload workload
	tasks    []switchyard.Task
}

func (s scenario) dialSDK(address string) (caller, error) {
	client, err := switchyard.Dial(address)
	return &sdkCaller{client: client, workload: s.workload}, err
}

func (c *sdkCaller) add(ctx context.Context, queue string, tasks int) (err error) {
	if tasks == 1 {
		_, err = c.client.Add(ctx, queue, c.workload.newTask())
		return err
	}
	for c.tasks = c.tasks[:0]; len(c.tasks) < tasks; {
		c.tasks = append(c.tasks, c.workload.newTask())
	}
	_, err = c.client.AddMany(ctx, queue, c.tasks)
	return err
}

func (c *sdkCaller) work(ctx context.Context, s scenario, completed func(int)) error {
	mux := switchyard.NewMux()
	mux.HandleFunc(task.Kind, func(_ context.Context, job *switchyard.Job) error {
		c.workload.handle(job)
		completed(1)
		return nil
	})
	return switchyard.NewWorker(c.client, queue, mux, switchyard.WorkerOptions{Concurrency: s.concurrency}).Run(ctx)
}

type grpcCaller struct{ v1.TaskServiceClient }

func dialGRPC(address string) (caller, error) {
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	return grpcCaller{v1.NewTaskServiceClient(conn)}, err
}

func (c grpcCaller) add(ctx context.Context, queue string, tasks int) error {
	specs := slices.Repeat([]*v1.TaskSpec{{Kind: task.Kind, Payload: task.Payload}}, tasks)
	resp, err := c.AddTasks(ctx, &v1.AddTasksRequest{Queue: queue, Tasks: specs})
	for _, result := range resp.GetResults() {
		if result.Error != nil {
			return errors.New(result.Error.Message)
		}
	}
	return err
}

type httpCaller struct {
	client http.Client
	queues string // their URL
	answer bytes.Buffer
}

func dialHTTP(address string) (caller, error) {
	return &httpCaller{client: http.Client{Transport: &http.Transport{}}, queues: "http://" + address + "/v1/namespaces/default/queues/"}, nil
}

// post leaves the response in c.answer. It fails if any item has failed.
func (c *httpCaller) post(ctx context.Context, queue, verb, body string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, c.queues+queue+"/tasks:"+verb, strings.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := c.client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	c.answer.Reset()
	if _, err := c.answer.ReadFrom(resp.Body); err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK || bytes.Contains(c.answer.Bytes(), []byte(`"error":{`)) {
		return fmt.Errorf("%s: %s: %.300s", verb, resp.Status, c.answer.Bytes())
	}
	return nil
}

var taskJSON = fmt.Sprintf(`{"kind":%q,"payload":%q}`, task.Kind, base64.StdEncoding.EncodeToString(task.Payload))

func (c *httpCaller) add(ctx context.Context, queue string, tasks int) error {
	return c.post(ctx, queue, "add", `{"tasks":[`+strings.Repeat(taskJSON+",", tasks-1)+taskJSON+"]}")
}

func (c *httpCaller) work(ctx context.Context, s scenario, completed func(int)) error {
	poll := fmt.Sprintf(`{"identity":"cost","maxTasks":%d}`, s.batch)
	for {
		if err := c.post(ctx, queue, "poll", poll); ctx.Err() != nil {
			return nil
		} else if err != nil {
			return err
		}
		var polled struct{ Tasks []struct{ LeaseToken string } }
		if err := json.Unmarshal(c.answer.Bytes(), &polled); err != nil {
			return err
		}
		var tokens []string
		for _, t := range polled.Tasks {
			tokens = append(tokens, t.LeaseToken)
		}
		if len(tokens) == 0 {
			continue
		}
		if err := c.post(ctx, queue, "complete", `{"leaseTokens":["`+strings.Join(tokens, `","`)+`"]}`); err != nil {
			return err
		}
		completed(len(tokens))
	}
}
