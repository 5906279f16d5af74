package explain_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// Each scene is played again for every command that its explanation suggests with a time.
func TestExplain_adviceAgainstTheTruth(t *testing.T) {
	scenes, percent := 12, 60
	if tier.Long() {
		scenes, percent = 200, 90
	}
	matchingtest.InBubble(t, func(t *testing.T) {
		f := matchingtest.TimelessFixture(t, matching.Options{Router: matchingtest.NewStore(t, ""), Partitions: 1})
		var all sync.WaitGroup
		var given, helped atomic.Int32
		for i := range scenes {
			all.Go(func() {
				p := newPlay(f, *sceneSeed+uint64(i), "first")
				p.run(nil, nil)
				for j, reason := range p.said.GetReasons() {
					for k, m := range reason.GetRemedies() {
						if m.GetCommand() == "" || m.GetStart().GetWait() == nil {
							continue
						}
						all.Go(func() {
							again := newPlay(f, p.seed, fmt.Sprint("advice-", j, "-", k))
							again.run(p, func(id string) { again.follow(m.GetCommand(), id) })
							if given.Add(1); again.waited < p.waited {
								helped.Add(1)
							} else {
								t.Logf("%.1f s, and really %.1f s after %s: %v", p.waited, again.waited, m.GetCommand(), p)
							}
						})
					}
				}
			})
		}
		all.Wait()
		t.Logf("of %d: %d commands have brought the start forward", given.Load(), helped.Load())
		assert.GreaterOrEqual(t, int(given.Load()), scenes/2)
		assert.GreaterOrEqual(t, int(helped.Load()), int(given.Load())*percent/100)
	})
}

// follow does what a command of another play says.
func (p *play) follow(command, id string) {
	words := strings.Fields(command)
	last := words[len(words)-1]
	key, value, _ := strings.Cut(last, "=")
	n, _ := strconv.ParseFloat(value, 64)
	// The IDs of a task in two plays have the same end, and differ in their times.
	same := func(other string) string {
		if i := slices.IndexFunc(p.specs, func(s *v1.TaskSpec) bool { return s.Id[24:] == other[24:] }); i >= 0 {
			return p.specs[i].Id
		}
		return other
	}
	var err error
	switch has := func(word string) bool { return slices.Contains(words, word) }; {
	case has("work"):
		p.hire(1, "k")
	case has("resume"):
		p.remove(v1.WaitCause_WAIT_CAUSE_PAUSED, id)
	case has("reschedule"):
		p.remove(v1.WaitCause_WAIT_CAUSE_TIME, same(last))
	case has("cancel"):
		_, _ = p.f.CancelTask(p.ctx, &v1.CancelTaskRequest{Namespace: "default", Queue: p.queue, Id: same(last)}) // it may have ended
	case has("--priority"):
		_, err = p.f.UpdateTasks(p.ctx, &v1.UpdateTasksRequest{
			Namespace: "default", Queue: p.queue, Ids: []string{id}, Action: v1.TaskAction_TASK_ACTION_SET_PRIORITY, Priority: 1,
		})
	case has("--rate-limit"):
		p.config.RateLimit = nil
	case has("--concurrency"):
		p.config.Concurrency = nil
	case has("--key-override"):
		p.config.KeyOverrides = []*v1.KeyOverride{{Key: key, Concurrency: new(int32(n))}}
	case has("--fairness-limit") && key == p.config.FairnessKeys[0].Key:
		p.config.FairnessKeys[0].RateLimit = &n
	case has("--fairness-limit"):
		p.config.FairnessKeys = append(p.config.FairnessKeys, &v1.FairnessKey{Key: key, RateLimit: &n})
	default:
		p.f.Errorf("no scene calls for %s", command)
	}
	assert.NoError(p.f, err)
	_, err = p.f.UpdateQueue(p.ctx, &v1.UpdateQueueRequest{Namespace: "default", Queue: p.queue, Config: proto.CloneOf(p.config)})
	assert.NoError(p.f, err)
}
