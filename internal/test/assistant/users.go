package assistant

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/google/uuid"

	"github.com/switchyard-dev/switchyard/internal/test/assistant/audit"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	chatsPerTenant = 3
	// patience is how long a user waits for a mail or a reply. It outlasts a lost lease.
	patience = 20 * time.Second
	// lookEvery is how often users look at what the outside world has got.
	lookEvery = 50 * time.Millisecond
)

// Users chat, click and upload. They note what they have asked for and were told.
type Users struct {
	app *App
	// open ends when they should make no new requests.
	open    context.Context
	close   context.CancelFunc
	running sync.WaitGroup

	mu   sync.Mutex
	told audit.Told
	seen []audit.Call
}

// StartUsers starts those of some tenants. The caller must close them.
func StartUsers(ctx context.Context, app *App, seed uint64, tenants ...string) *Users {
	chats := chatsPerTenant * len(tenants)
	u := &Users{app: app}
	u.open, u.close = context.WithCancel(ctx)
	u.running.Go(u.watch)
	for i := range chats {
		tenant := tenants[i%len(tenants)]
		c := &chatter{Users: u, random: rand.New(rand.NewPCG(seed, uint64(i))), tenant: tenant, chat: fmt.Sprint(tenant, "-", i), training: i%4 == 0}
		u.running.Go(func() { c.run(ctx) })
	}
	u.running.Go(func() { u.upload(ctx, rand.New(rand.NewPCG(seed, uint64(chats))), tenants) })
	return u
}

// Close waits for the requests that are under way.
func (u *Users) Close() {
	u.close()
	u.running.Wait()
}

// Told returns what they have noted so far, and asks for the state of each upload that was not ready.
func (u *Users) Told(ctx context.Context) audit.Told {
	u.mu.Lock()
	defer u.mu.Unlock()
	for i := range u.told.Uploads {
		if up := &u.told.Uploads[i]; up.Chunks == 0 {
			up.Chunks = u.app.Chunks(ctx, *up)
		}
	}
	return audit.Told{Messages: slices.Clone(u.told.Messages), Clicks: slices.Clone(u.told.Clicks), Uploads: slices.Clone(u.told.Uploads)}
}

func (u *Users) note(change func(*audit.Told)) {
	u.mu.Lock()
	defer u.mu.Unlock()
	change(&u.told)
}

func (u *Users) watch() {
	for pace.Sleep(u.open, lookEvery) {
		if calls, err := u.app.Provider.Record(u.open); err == nil { // The audit reports a provider that is down.
			u.mu.Lock()
			u.seen = calls
			u.mu.Unlock()
		}
	}
}

func (u *Users) calls() []audit.Call {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.seen
}

// await returns the first call after some others that is wanted, or nil.
func (u *Users) await(after int, wanted func(audit.Call) bool) *audit.Call {
	for end := time.Now().Add(patience); time.Now().Before(end) && pace.Sleep(u.open, lookEvery/2); {
		calls := u.calls()[after:]
		if i := slices.IndexFunc(calls, wanted); i >= 0 {
			return &calls[i]
		}
	}
	return nil
}

func (u *Users) upload(ctx context.Context, random *rand.Rand, tenants []string) {
	for n := 0; pace.Sleep(u.open, 3*time.Second); n++ {
		up := u.app.Upload(ctx, tenants[random.IntN(len(tenants))], fmt.Sprintf("report-%d.pdf", n), 1+random.IntN(60))
		u.note(func(t *audit.Told) { t.Uploads = append(t.Uploads, up) })
	}
}

// Upload uploads a document with some lines.
func (a *App) Upload(ctx context.Context, tenant, name string, lines int) audit.Upload {
	return a.UploadPadded(ctx, tenant, name, make([]int, lines))
}

// UploadPadded uploads a document with a line for each length.
func (a *App) UploadPadded(ctx context.Context, tenant, name string, lengths []int) audit.Upload {
	up := audit.Upload{ID: uuid.NewString(), Tenant: tenant, Name: name}
	for i, length := range lengths {
		up.Lines = append(up.Lines, fmt.Sprintf("%-*s", length, fmt.Sprint("line ", i, " of ", up.ID)))
	}
	var answer struct{ Run string }
	up.Status = post(ctx, a.URL+"/tenants/"+tenant+"/documents", map[string]any{"id": up.ID, "name": name, "lines": up.Lines}, &answer)
	up.Run = answer.Run
	return up
}

// Summarize asks for a summary of a text of each length.
func (a *App) Summarize(ctx context.Context, tenant string, lengths []int) error {
	var texts []string
	for _, length := range lengths {
		texts = append(texts, strings.Repeat("x", length))
	}
	return accepted(post(ctx, a.URL+"/tenants/"+tenant+"/summaries", map[string]any{"texts": texts}, nil))
}

// Say sends a message to a chat.
func (a *App) Say(ctx context.Context, tenant, chat, id string) error {
	body := map[string]any{"id": id, "text": "Is anybody there?", "training": false}
	return accepted(post(ctx, a.URL+"/tenants/"+tenant+"/chats/"+chat+"/messages", body, nil))
}

func accepted(status int) error {
	if status != http.StatusAccepted {
		return fmt.Errorf("the assistant has answered %d", status)
	}
	return nil
}

// Chunks returns how many a document has once it is ready, and otherwise 0.
func (a *App) Chunks(ctx context.Context, up audit.Upload) int {
	var answer struct{ Chunks int }
	_, _ = request(ctx, http.MethodGet, a.URL+"/tenants/"+up.Tenant+"/documents/"+up.ID, nil, &answer) // It is asked again.
	return answer.Chunks
}

// post repeats a request while the application is down or asks for that, but not for ever. It returns the status.
func post(ctx context.Context, url string, body, into any) int {
	ctx, cancel := context.WithTimeout(ctx, 3*patience)
	defer cancel()
	for {
		status, err := request(ctx, http.MethodPost, url, body, into)
		if (err == nil && status != http.StatusServiceUnavailable) || !pace.Sleep(ctx, 200*time.Millisecond) {
			return status
		}
	}
}
