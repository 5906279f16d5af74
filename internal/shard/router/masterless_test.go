package router

import (
	"errors"
	"testing"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

func TestMasterless_beginsWhenTheMasterFallsSilent(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newSet("a", new(notifier), nil)
		defer s.close()
		one, two := &member{Member: Member{ID: "a1"}}, &member{Member: Member{ID: "a2"}}
		s.setMembers([]*member{one, two}, func(*member) int { return 0 })
		want := func(when string, want time.Duration) {
			t.Helper()
			if got := s.masterless(time.Now()); got != want {
				t.Errorf("%s: without a master for %v, want %v", when, got, want)
			}
		}
		s.heard(one, &v1.DiscoverResponse{Master: "a1", Term: 1})
		time.Sleep(time.Minute)
		want("with a master", 0)
		s.lost(one, errors.New("killed"))
		s.heard(two, &v1.DiscoverResponse{Term: 2})
		time.Sleep(time.Minute)
		s.lost(one, errors.New("still gone"))
		want("while nobody takes over", time.Minute)
		s.heard(two, &v1.DiscoverResponse{Master: "a2", Term: 3})
		want("with a new one", 0)
	})
}

// A copy of a replica set that somebody starts beside it has terms of its own.
func TestMaster_ofAnOlderTermIsBelievedWhenTheNewerOneIsGoneForLong(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newSet("a", new(notifier), nil)
		defer s.close()
		copied, real := &member{Member: Member{ID: "a1"}}, &member{Member: Member{ID: "a2"}}
		s.setMembers([]*member{copied, real}, func(*member) int { return 0 })
		s.heard(copied, &v1.DiscoverResponse{Master: "a1", Term: 9})
		for _, c := range []struct {
			after time.Duration
			gone  bool
			want  *member
		}{{time.Minute, false, copied}, {time.Second, true, copied}, {oldTermTime, true, real}} {
			if c.gone {
				s.lost(copied, errors.New("stopped"))
			}
			time.Sleep(c.after)
			s.heard(real, &v1.DiscoverResponse{Master: "a2", Term: 2})
			if got := s.master.Load(); got != c.want {
				t.Errorf("the master is %v, want %v", got.ID, c.want.ID)
			}
		}
	})
}

func TestMaster_ofAnEarlierGenerationIsNeverFollowedAgain(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newSet("a", new(notifier), nil)
		defer s.close()
		former, current := &member{Member: Member{ID: "a1"}}, &member{Member: Member{ID: "a2"}}
		s.setMembers([]*member{former, current}, func(*member) int { return 0 })
		stale := &v1.DiscoverResponse{Master: "a1", Term: 9, Group: "g"}
		s.heard(former, stale)
		s.heard(current, &v1.DiscoverResponse{Master: "a2", Term: 2, Group: "h", Generation: 1})
		s.lost(current, errors.New("stopped"))
		time.Sleep(2 * oldTermTime)
		s.heard(former, stale)
		if got := s.master.Load(); got != current {
			t.Errorf("the master is %v", got)
		}
	})
}

func TestMaster_ofARecoveredGroupIsFollowedOnlyWhenTheFormerOneIsGone(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newSet("a", new(notifier), nil)
		defer s.close()
		former, recovered := &member{Member: Member{ID: "a1"}}, &member{Member: Member{ID: "a2"}}
		s.setMembers([]*member{former, recovered}, func(*member) int { return 0 })
		hear := func(m *member, group string, term uint64, want *member) {
			t.Helper()
			s.heard(m, &v1.DiscoverResponse{Master: m.ID, Term: term, Group: group})
			if got := s.master.Load(); got != want {
				t.Errorf("after %s has claimed term %d, the master is %v", m.ID, term, got)
			}
		}
		hear(former, "g", 2, former)
		hear(recovered, "g/1/x", 3, former)
		s.lost(former, errors.New("stopped"))
		time.Sleep(2 * oldTermTime)
		hear(recovered, "g/1/x", 3, recovered)
		hear(former, "g", 9, recovered)
	})
}
