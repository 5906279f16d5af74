package conformance

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/ports"
)

func TestAdd_addsOneTaskWhenItsResponseIsLost(t *testing.T) {
	eachProducer(t, func(s *scene) {
		p := s.proxy()
		producer := s.adapter(settings{address: p.address})
		p.next("add", loseResponse, pass, loseResponse)
		id := producer.add(echo(1))
		items := producer.try("add_many", echo(2), echo(3)).Items
		require.Len(s, items, 2)
		require.Len(s, p.seen("add"), 4)
		s.holds(id, items[0].ID, items[1].ID)
	})
}

func TestAdd_outlastsTheErrorsOfAProxy(t *testing.T) {
	eachProducer(t, func(s *scene) {
		p := s.proxy()
		p.next("add", page(http.StatusBadGateway), reset, page(http.StatusServiceUnavailable), page(http.StatusGatewayTimeout))
		s.holds(s.adapter(settings{address: p.address}).add(echo(1)))
		require.Len(s, p.seen("add"), 5)
	})
}

func TestAdd_waitsAsLongAsTheServerAsks(t *testing.T) {
	eachProducer(t, func(s *scene) {
		p := s.proxy()
		p.next("add", refuse(http.StatusTooManyRequests, codes.ResourceExhausted, reason.QuotaExceeded, map[string]string{reason.RetryAfterKey: "1s"}))
		s.holds(s.adapter(settings{address: p.address}).add(echo(1)))
		adds := p.seen("add")
		require.Len(s, adds, 2)
		// A slow machine only widens the gap.
		require.GreaterOrEqual(s, adds[1].arrived.Sub(adds[0].arrived), time.Second)
	})
}

func TestAddMany_reportsARefusedTaskAndAddsTheOthers(t *testing.T) {
	eachProducer(t, func(s *scene) {
		items := s.adapter(settings{}).try("add_many", echo(1), echo(strings.Repeat("x", 1<<20)), echo(3)).Items
		require.Len(s, items, 3)
		require.Equal(s, reason.PayloadTooLarge, items[1].Reason)
		s.holds(items[0].ID, items[2].ID)
		require.JSONEq(s, `{"value": 3}`, string(s.get(items[2].ID).Payload))
	})
}

func TestAddMany_repeatsTheTasksThatAreRefusedForNow(t *testing.T) {
	eachProducer(t, func(s *scene) {
		_, err := s.server.Run(s.Context(), "namespace", "create", s.client.Namespace(), "--adds-per-second", "4")
		require.NoError(s, err)
		p := s.proxy()
		producer := s.adapter(settings{address: p.address})
		var ids []string
		await.True(s, "the quota has split a batch", func() bool {
			before := len(p.seen("add"))
			items := producer.try("add_many", echo(1), echo(2), echo(3), echo(4), echo(5), echo(6)).Items
			require.Len(s, items, 6)
			for _, item := range items {
				require.Empty(s, item.Error)
				ids = append(ids, item.ID)
			}
			return len(p.seen("add")) > before+1
		})
		s.holds(ids...)
	})
}

func TestAdd_leavesAnAddressThatRefusesOrHangs(t *testing.T) {
	eachProducer(t, func(s *scene) {
		a, b := s.proxy(), s.proxy()
		producer := s.adapter(settings{address: strings.Join([]string{ports.Address(s), a.address, b.address}, ",")})
		ids := []string{producer.add(echo(0))}
		if len(a.seen("add")) == 0 {
			a = b
		}
		a.frozen.Store(true)
		for i := range 10 {
			ids = append(ids, producer.add(echo(i)))
		}
		s.holds(ids...)
	})
}

func TestAdd_namesTheAddressThatItCannotReach(t *testing.T) {
	eachProducer(t, func(s *scene) {
		address := ports.Address(s)
		await.InTime(s, "the error names the address", time.Second, func(timeout time.Duration) error {
			r := s.adapter(settings{address: address, timeout: int(timeout.Seconds())}).try("add", echo(1))
			require.NotEmpty(s, r.Error)
			if !strings.Contains(r.Error, address) {
				return fmt.Errorf("it is %q", r.Error)
			}
			return nil
		})
	})
}

func TestAdd_doesNotRepeatAWrongKey(t *testing.T) {
	eachProducer(t, func(s *scene) {
		p := s.proxy()
		r := s.adapter(settings{address: p.address, key: "swyd_wrong"}).try("add", echo(1))
		require.Equal(s, reason.Unauthenticated, r.Reason, r.Error)
		require.NotContains(s, r.Error, "swyd_wrong")
		require.Len(s, p.seen("add"), 1)
		s.holds()
	})
}

func TestProducer_refusesWhatAnOlderServerCannotDo(t *testing.T) {
	eachProducer(t, func(s *scene) {
		p := s.proxy()
		p.age()
		producer := s.adapter(settings{address: p.address})
		r := producer.try("add", task{Kind: "echo", Payload: object{"value": 1}, Timeout: 5})
		require.Equal(s, reason.UnknownFeature, r.Reason, r.Error)
		require.Contains(s, r.Error, "timeouts")
		s.holds()

		producer.send(object{"op": "await", "id": s.add("echo", object{"value": 1})})
		r = producer.receive()
		require.Equal(s, reason.UnknownFeature, r.Reason, r.Error)
		require.Contains(s, r.Error, "results")
	})
}

func TestProducer_sharesNoConnectionAcrossAFork(t *testing.T) {
	eachProducer(t, func(s *scene) {
		p, address := s.proxy(), ports.Address(s)
		s.worker(settings{})
		web := s.adapter(settings{address: p.address})
		defer web.end(syscall.SIGINT)
		web.send(object{"op": "serve", "address": address})
		client := &http.Client{Timeout: await.Limit, Transport: &http.Transport{DisableKeepAlives: true}}
		ask := func(word string) error {
			response, err := client.Get("http://" + address + "/?" + word)
			if err != nil {
				return err
			}
			defer response.Body.Close()
			if body, err := io.ReadAll(response.Body); string(body) != word {
				return fmt.Errorf("the answer to %q is %q: %v", word, body, err)
			}
			return nil
		}
		await.True(s, "the web server listens", func() bool { return !errors.Is(ask("first"), syscall.ECONNREFUSED) })
		var asking sync.WaitGroup
		for i := range 32 {
			asking.Go(func() { assert.NoError(s, ask(fmt.Sprint("word", i))) })
		}
		asking.Wait()
		adds := p.seen("add")
		for _, add := range adds[1:] {
			require.NotSame(s, adds[0].conn, add.conn)
		}
	}, forks)
}

func TestAwait_asAClientsFirstCallOutlastsAnOutageLongerThanItsFirstPoll(t *testing.T) {
	const outage = 6 * time.Second
	eachProducer(t, func(s *scene) {
		s.worker(settings{})
		id := s.add("echo", object{"value": 1})
		p := s.proxy()
		p.always(page(http.StatusBadGateway), "await")
		caller := s.adapter(settings{address: p.address})
		caller.send(object{"op": "await", "id": id})
		p.sees(1, "await")
		time.Sleep(outage)
		p.always(pass, "await")
		answer := caller.receive()
		require.Empty(s, answer.Error)
		require.JSONEq(s, "1", string(answer.Result))
	})
}

func TestAwaitAndWorker_outlastARestartOfTheServer(t *testing.T) {
	eachProducer(t, func(s *scene) {
		server := harness.Prepare(s, shared.Program, "dev", "--exit-with-parent")
		require.NoError(s, server.RequireKey(s.Context()))
		require.NoError(s, server.Start(s.Context()))
		s = newScene(s.T, s.language, server)
		p := s.proxy()
		payload, open := s.gate()
		id := s.add("wait", payload)
		s.worker(settings{})
		s.running(id)
		caller := s.adapter(settings{address: p.address})
		caller.send(object{"op": "await", "id": id})
		p.sees(1, "await")

		server.Kill()
		open()
		p.sees(2, "await")
		require.NoError(s, server.Start(s.Context()))
		require.JSONEq(s, s.json(payload["file"]), string(caller.receive().Result))
		s.is(id, switchyard.TaskCompleted, 1)
		s.ends(caller.add(echo(1)), switchyard.TaskCompleted, 1)
	})
}
