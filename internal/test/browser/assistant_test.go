package browser

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/switchyard-dev/switchyard/internal/test/assistant"
	"github.com/switchyard-dev/switchyard/internal/test/assistant/audit"
	shoptest "github.com/switchyard-dev/switchyard/internal/test/shop"
)

// product is a scene with examples/assistant.
type product struct {
	*scene
	app  *assistant.App
	told audit.Told
}

func startProduct(t *testing.T) *product {
	s := prepare(t, "dev").start()
	app, err := assistant.Start(t.Context(), shoptest.Cluster{Addresses: []string{s.Addr}}, t.TempDir(), assistant.Version{NoLimit: true, PlainErrors: true})
	s.must(err)
	t.Cleanup(func() { s.must(app.Close()) })
	return &product{scene: s, app: app}
}

func (p *product) upload(tenant, name string, lines int) audit.Upload {
	up := p.app.Upload(p.t.Context(), tenant, name, lines)
	p.told.Uploads = append(p.told.Uploads, up)
	return up
}

// until waits for something about the provider's record.
func (p *product) until(check func([]audit.Call) error) {
	p.t.Helper()
	p.must(Until(p.t.Context(), func() error {
		record, err := p.app.Provider.Record(p.t.Context())
		p.must(err)
		return check(record)
	}))
}

// passesAudit waits until all uploads are ready and right.
func (p *product) passesAudit() {
	p.t.Helper()
	p.until(func(record []audit.Call) error {
		for i, up := range p.told.Uploads {
			p.told.Uploads[i].Chunks = p.app.Chunks(p.t.Context(), up)
		}
		if findings := audit.Check(p.told, record).Findings(); len(findings) > 0 {
			return fmt.Errorf("the audit finds %q", findings)
		}
		return nil
	})
}

func TestAssistant_supportGetsTheAuditsAnswersWithinThreeActions(t *testing.T) {
	p := startProduct(t)
	p.upload("initech", "memo.pdf", 10)
	p.passesAudit()

	p.must(p.app.Provider.Fail(t.Context(), http.StatusServiceUnavailable, time.Hour))
	report := p.upload("acme", "q3-report.pdf", 150)
	p.upload("globex", "handbook.pdf", 20)
	delayed := map[string]int{"acme": 150, "globex": 20}
	p.until(func(record []audit.Call) error {
		if got := audit.Delayed(record, http.StatusServiceUnavailable); !maps.Equal(got, delayed) {
			return fmt.Errorf("the provider has refused %v", got)
		}
		return nil
	})
	p.Open("/") // Why is it slow?
	p.Press("embeddings")
	p.See("503 Service Unavailable")
	p.seeNone("Keeping up")
	p.picture("assistant-outage")
	p.must(p.app.Provider.Fail(t.Context(), http.StatusServiceUnavailable, 0))
	p.passesAudit()

	p.Open("/") // What happened to this tenant's upload?
	p.Type("q", report.Name+"\r")
	p.Press("Hide children")
	p.Press(report.Run[:13])
	p.See("It was completed")
	p.See(fmt.Sprint(len(report.Lines), " children"))
	p.picture("assistant-upload")

	p.Open("/") // Which tasks did the outage delay?
	p.Type("q", "503\r")
	p.Press("Only tasks that failed with it")
	p.See(fmt.Sprintf("By fairness key: acme %d, globex %d.", delayed["acme"], delayed["globex"]))
	p.seeNone("initech")
	p.picture("assistant-delayed")

	p.must(p.app.Provider.Fail(t.Context(), http.StatusTooManyRequests, 10*time.Minute))
	p.upload("acme", "q4-report.pdf", 150)
	p.until(func(record []audit.Call) error {
		if !slices.ContainsFunc(record, func(c audit.Call) bool { return c.Status == http.StatusTooManyRequests }) {
			return fmt.Errorf("none of %d calls has got a 429", len(record))
		}
		return nil
	})
	p.Open("/") // Why is it slow now?
	p.See("Backing off until")
	p.seeNone("Paused", "Resume")
	p.picture("assistant-hold")
}
