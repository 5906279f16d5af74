package switchyardtest

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/testclock"
	"github.com/switchyard-dev/switchyard/internal/frontend"
)

// spy stands between the server's frontend and its queues. It notes the adds of all clients, lets the worker of a
// turn have one task, and tells workers of the timeouts that only the test clock has reached.
type spy struct {
	frontend.Backend

	turns sync.Map // *turn, by the identity of its worker and by the token of its lease

	clock    *testclock.Clock
	timeouts sync.Map // the time.Time at which an attempt times out, by the token of its lease

	mu     sync.Mutex
	added  map[string][]AddedTask // by namespace
	adding sync.RWMutex           // held for reading during each add
}

// turn is a worker's chance to run one task.
type turn struct {
	queue string
	over  func() // stops the worker
	joins chan member
	ended chan error // of the worker

	mu                sync.Mutex
	polled, waits     bool
	kinds             []string // of the poll, if it takes no others
	returned, refusal error
	task              *v1.LeasedTask
	failure           *v1.FailTasksRequest_Failure
	release           *v1.ReleaseTasksRequest
}

func (s *spy) turnOf(key string) *turn {
	found, _ := s.turns.Load(key)
	t, _ := found.(*turn)
	return t
}

func (s *spy) AddTasks(ctx context.Context, req *v1.AddTasksRequest) (*v1.AddTasksResponse, error) {
	sent := proto.CloneOf(req) // The backend owns the request.
	// Whoever sees the effect of an add, as a worker can before the answer, must find it noted.
	s.adding.RLock()
	defer s.adding.RUnlock()
	resp, err := s.Backend.AddTasks(ctx, req)
	if strings.HasPrefix(sent.GetQueue(), ownPrefix) {
		return resp, err
	}
	for i, result := range resp.GetResults() {
		if result.GetError() == nil && !result.GetAlreadyAdded() {
			task := AddedTask{Task: taskOf(sent.GetTasks()[i]), Queue: sent.GetQueue(), Merged: result.GetMerged()}
			task.ID = result.GetId()
			s.note(sent.GetNamespace(), task)
		}
	}
	return resp, err
}

// RecordSteps notes waits, and counts children as added.
func (s *spy) RecordSteps(ctx context.Context, req *v1.RecordStepsRequest) (*v1.RecordStepsResponse, error) {
	s.adding.RLock()
	defer s.adding.RUnlock()
	resp, err := s.Backend.RecordSteps(ctx, proto.CloneOf(req))
	for i, result := range resp.GetResults() {
		record := req.GetRecords()[i]
		if t := s.turnOf(string(record.GetLeaseToken())); t != nil && (record.SuspendAfter != nil || result.GetStep().GetState() == v1.StepState_STEP_STATE_WAITING) {
			t.mu.Lock()
			t.waits = true
			t.mu.Unlock()
		}
		if len(record.GetChildren()) > 0 {
			s.noteChildren(ctx, req, record)
		}
	}
	return resp, err
}

// noteChildren goes by the journal, because a step that is recorded again does not start them again.
func (s *spy) noteChildren(ctx context.Context, req *v1.RecordStepsRequest, record *v1.RecordStepsRequest_Record) {
	started := map[string]bool{}
	for page := (&v1.ReadJournalRequest{Namespace: req.GetNamespace(), Queue: req.GetQueue(), LeaseToken: record.GetLeaseToken()}); ; {
		read, _ := s.ReadJournal(ctx, page) // Without a lease, there are none.
		for _, step := range read.GetJournal().GetSteps() {
			started[step.GetTask().GetId()] = true
		}
		if page.PageToken = read.GetJournal().GetNextPageToken(); page.PageToken == "" {
			break
		}
	}
	for _, child := range record.GetChildren() {
		if started[child.GetTask().GetId()] {
			s.note(req.GetNamespace(), AddedTask{Task: taskOf(child.GetTask()), Queue: child.GetQueue()})
		}
	}
}

func (s *spy) note(namespace string, task AddedTask) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.added == nil {
		s.added = map[string][]AddedTask{}
	}
	s.added[namespace] = append(s.added[namespace], task)
}

// addedIn returns the adds so far, including those in progress.
func (s *spy) addedIn(namespace string) []AddedTask {
	s.adding.Lock()
	defer s.adding.Unlock()
	return s.added[namespace]
}

func (s *spy) PollTasks(ctx context.Context, req *v1.PollTasksRequest) (*v1.PollTasksResponse, error) {
	t := s.turnOf(req.GetIdentity())
	if t == nil {
		return s.poll(ctx, req)
	}
	// A worker with one handler that fetches nothing ahead polls again only when it is done with its task.
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.polled {
		t.over()
		return &v1.PollTasksResponse{}, nil
	}
	req.Wait = durationpb.New(0)
	req.Batches = nil // A turn has one task, and its round forms the batches.
	if req.GetOnlyKinds() {
		t.kinds = slices.Clone(req.GetKinds())
	}
	resp, err := s.poll(ctx, req)
	if err != nil {
		return nil, err
	}
	if t.polled = true; len(resp.GetTasks()) == 0 {
		t.over()
		return resp, nil
	}
	t.task = proto.CloneOf(resp.GetTasks()[0])
	s.turns.Store(string(t.task.GetLeaseToken()), t)
	return resp, nil
}

func (s *spy) poll(ctx context.Context, req *v1.PollTasksRequest) (*v1.PollTasksResponse, error) {
	resp, err := s.Backend.PollTasks(ctx, req)
	for _, task := range resp.GetTasks() {
		if timeout := task.GetTimeout().AsDuration(); timeout > 0 {
			s.timeouts.Store(string(task.GetLeaseToken()), s.clock.Now().Add(timeout))
		}
	}
	return resp, err
}

// markTimeout returns the error of a lease, with the code of a timeout if it has run out and its attempt is past that.
func (s *spy) markTimeout(token []byte, e *v1.ItemError) *v1.ItemError {
	at, ok := s.timeouts.Load(string(token))
	if !ok || s.clock.Now().Before(at.(time.Time)) || !slices.Contains([]string{reason.LeaseLost, reason.TaskDead, reason.TaskMoved, reason.TaskNotFound}, e.GetReason()) {
		return e
	}
	return &v1.ItemError{Code: int32(codes.DeadlineExceeded), Reason: e.GetReason(), Message: e.GetMessage()}
}

func (s *spy) WatchLeases(ctx context.Context, req *v1.WatchLeasesRequest) (*v1.WatchLeasesResponse, error) {
	resp, err := s.Backend.WatchLeases(ctx, proto.CloneOf(req))
	resp = proto.CloneOf(resp) // Results may be shared.
	for i, result := range resp.GetResults() {
		result.Error = s.markTimeout(req.GetLeaseTokens()[i], result.GetError())
	}
	return resp, err
}

func (s *spy) ExtendLeases(ctx context.Context, req *v1.ExtendLeasesRequest) (*v1.ExtendLeasesResponse, error) {
	resp, err := s.Backend.ExtendLeases(ctx, proto.CloneOf(req))
	resp = proto.CloneOf(resp)
	for i, result := range resp.GetResults() {
		result.Error = s.markTimeout(req.GetExtensions()[i].GetLeaseToken(), result.GetError())
	}
	return resp, err
}

func (s *spy) FailTasks(ctx context.Context, req *v1.FailTasksRequest) (*v1.FailTasksResponse, error) {
	for _, f := range req.GetFailures() {
		if t := s.turnOf(string(f.GetLeaseToken())); t != nil {
			t.mu.Lock()
			t.failure = proto.CloneOf(f)
			t.mu.Unlock()
		}
	}
	return s.Backend.FailTasks(ctx, req)
}

func (s *spy) ReleaseTasks(ctx context.Context, req *v1.ReleaseTasksRequest) (*v1.ReleaseTasksResponse, error) {
	for _, token := range req.GetLeaseTokens() {
		if t := s.turnOf(string(token)); t != nil {
			t.mu.Lock()
			t.release = proto.CloneOf(req)
			t.mu.Unlock()
		}
	}
	return s.Backend.ReleaseTasks(ctx, req)
}
