package browser

import (
	"encoding/base64"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

var pictures = flag.String("pictures", "", "a `directory` for pictures of the answers to support's questions")

const outageError = "ProviderError: status 503, the model is overloaded"

// provider is a scene in which runs of the queue ingest gather children in the queue embed, which call a provider.
type provider struct{ *scene }

func startProvider(t *testing.T) provider {
	s := prepare(t, "dev", "--test-clock")
	s.Set("MATCHING_KEEP_COMPLETED=168h")
	s.start()
	s.run("queue", "create", "ingest")
	s.run("queue", "create", "embed")
	return provider{s}
}

// sealed stands for an encrypted value, of which the server sees only the envelope.
func sealed() []any {
	return []any{"$switchyard", Object{"codecs": []string{"aes-gcm"}, "data": base64.StdEncoding.EncodeToString([]byte("opaque bytes"))}}
}

// ingest starts the run of an upload, which waits for its chunks. It returns its ID.
func (p provider) ingest(tenant, file string, chunks int) string {
	p.add("ingest", Object{"kind": "ingest", "fairnessKey": tenant, "headers": Object{"doc": file}, "json": sealed()}, 1)
	run := p.next("ingest")
	children := make([]Object, chunks)
	for i := range children {
		// The first retry is so late that only the test brings it about.
		retry := Object{"initialBackoff": "3600s", "maxBackoff": "3600s", "jitter": 0}
		children[i] = Object{"queue": "embed", "task": Object{"kind": "embed", "fairnessKey": tenant, "json": sealed(), "retry": retry}}
	}
	gather := Object{"leaseToken": run.LeaseToken, "name": "chunks", "type": "STEP_TYPE_GATHER", "children": children}
	p.must(p.Call(p.t.Context(), "/queues/ingest/tasks:record", Object{"records": []Object{gather}}, nil))
	p.must(p.Call(p.t.Context(), "/queues/ingest/tasks:release", Object{"leaseTokens": []string{run.LeaseToken}}, nil))
	return run.ID
}

// work takes n tasks of a queue in batches, and fails them with an error, or completes them if that is empty.
func (p provider) work(queue string, n int, failure string) {
	p.must(Until(p.t.Context(), func() error {
		leases, err := p.Poll(p.t.Context(), queue, "worker-1", min(n, 64))
		p.must(err)
		p.must(p.Settle(p.t.Context(), queue, leases, func(Lease) string { return failure }))
		n -= len(leases)
		if n > 0 {
			return fmt.Errorf("%d tasks of %s have not come", n, queue)
		}
		return nil
	}))
}

// keepPolling is a worker that gets nothing, until the test ends.
func (p provider) keepPolling(queue string) {
	var worker sync.WaitGroup
	p.t.Cleanup(worker.Wait)
	worker.Go(func() {
		for p.t.Context().Err() == nil {
			if _, err := p.Poll(p.t.Context(), queue, "worker-1", 64); err != nil {
				return
			}
		}
	})
}

// outage lets the uploads of two tenants fail, after that of a third has gone well. It returns the run of acme's report.
func (p provider) outage() string {
	p.ingest("initech", "memo-503.pdf", 10)
	p.work("embed", 10, "")
	p.work("ingest", 1, "")
	report := p.ingest("acme", "q3-report.pdf", 300)
	p.ingest("globex", "handbook.pdf", 20)
	p.work("embed", 320, outageError)
	return report
}

// recoverAfterFourMinutes completes the uploads of an outage.
func (p provider) recoverAfterFourMinutes() {
	p.run("clock", "--advance", "4m")
	p.run("task", "update", "embed", "--state", "retrying", "--run-now", "--yes")
	p.work("embed", 320, "")
	p.work("ingest", 2, "")
}

func (s *scene) picture(name string) {
	if *pictures != "" {
		s.must(os.WriteFile(filepath.Join(*pictures, name+".png"), s.Picture(), 0o600))
	}
}

func (s *scene) seeNone(texts ...string) {
	s.t.Helper()
	page := s.Text()
	for _, text := range texts {
		if strings.Contains(page, text) {
			s.t.Errorf("the page shows %q:\n%s", text, page)
		}
	}
}

func TestSupport_findsAnUploadByFileOrTenantWithinThreeActions(t *testing.T) {
	p := startProvider(t)
	report := p.outage()
	p.recoverAfterFourMinutes()

	p.Open("/")
	p.Type("q", "q3-report.pdf\r")
	p.See("1 task matches")
	p.See("Found in header doc: q3-report.pdf")
	p.expectRows(`for acme.*Completed.*\d+ min`, 1)
	p.picture("upload-by-file")
	p.Press(report[:13])
	p.See("It was completed")
	p.See("300 children")
	p.picture("upload")

	p.Open("/")
	p.Type("q", "acme\r")
	p.See("child of a run in ingest")
	p.picture("upload-by-tenant")
	p.Press("Hide children")
	p.See("1 task matches")
	p.See("doc=q3-report.pdf")
	p.Press(report[:13])
	p.See("It was completed")
}

func TestSupport_seesThatAQueueBacksOffOnTheFirstPage(t *testing.T) {
	p := startProvider(t)
	report := p.ingest("acme", "q3-report.pdf", 300)
	p.expect("embed", counts{Ready: 300})
	hold := func(request Object) {
		request["duration"] = "3000s"
		p.must(p.Call(t.Context(), "/queues/embed:hold", request, nil))
	}

	hold(Object{"fairnessKey": "acme"})
	p.keepPolling("embed")
	p.keepPolling("ingest")
	p.Open("/")
	p.See("One of two queues is backing off")
	p.See(`Fairness key "acme" is backing off until`)
	p.picture("key-hold")

	hold(Object{})
	p.Open("/")
	p.See("One of two queues is backing off")
	p.See("Backing off until")
	p.seeNone("Paused", "Resume")
	p.picture("hold")
	p.Press("embed")
	p.See("It goes on by itself")
	p.seeNone("Paused", "Resume")
	p.picture("hold-queue")

	// Who asks about one upload gets the same answer.
	p.Open("/")
	p.Type("q", "q3-report.pdf\r")
	p.Press(report[:13])
	p.See("backing off until")
	p.seeNone("resume")
	p.picture("hold-upload")
}

func TestSupport_seesThatTasksWaitForRetriesOnTheFirstPage(t *testing.T) {
	p := startProvider(t)
	p.outage()
	p.Open("/")
	p.See("320 tasks wait for a retry")
	p.picture("retries")
	p.PressIn("wait for a retry", "320")
	p.See("status 503")
}

func TestSupport_listsWhomAnOutageHasDelayedWithinThreeActions(t *testing.T) {
	p := startProvider(t)
	p.outage()
	p.recoverAfterFourMinutes()
	answered := func() {
		p.See("320 match")
		p.See("By fairness key: acme 300, globex 20.")
		p.expectRows(`Completed.*\d+ min.*earlier error: ProviderError: status 503`, 25)
		p.seeNone("initech")
	}

	p.Open("/")
	p.picture("recovered")
	p.Type("q", "503\r")
	p.Press("Only tasks that failed with it")
	answered()
	p.picture("outage")
	p.Look(360, "dark")
	p.picture("outage-narrow")
	p.Look(1280, "light")
	p.Press("globex")
	p.See("20 match")

	p.Open("/")
	p.Type("q", "error 503\r")
	p.Press("Include earlier errors")
	answered()
}
