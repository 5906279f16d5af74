package switchyard

import (
	"context"
	"errors"
	"slices"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// declareEvery is how often a program repeats its declaration. It is well
// within the five minutes for which the server waits for that.
const declareEvery = time.Minute

// DeclaredSchedule is a schedule that is written in a program's code.
type DeclaredSchedule struct {
	Queue, Name string
	Schedule
}

// Declare makes the schedules of a program follow its code. It puts them under
// the name of their owner, and returns. From then on, until ctx ends or the
// client is closed, it tells the server once a minute which schedules this
// instance has.
//
// A schedule of the owner that some instance has left out, and none has named
// for five minutes since, is deleted. So old and new versions of the program
// can run side by side, and nothing is deleted while no instance runs. Schedules
// without this owner are never deleted.
func (s Schedules) Declare(ctx context.Context, owner string, schedules ...DeclaredSchedule) error {
	if owner == "" {
		return errors.New("switchyard: declared schedules need an owner, such as the name of the program")
	}
	if err := s.c.rpc.Require(ctx, "schedule_owners", "Declare"); err != nil {
		return err
	}
	schedules = slices.Clone(schedules)
	for i := range schedules {
		d := &schedules[i]
		if _, err := s.put(ctx, d.Queue, d.Name, owner, &d.Schedule); err != nil {
			return err
		}
	}
	if err := s.prune(ctx, owner, schedules); err != nil {
		return err
	}
	go s.keepDeclared(ctx, owner, schedules)
	return nil
}

func (s Schedules) keepDeclared(ctx context.Context, owner string, schedules []DeclaredSchedule) {
	tick := time.NewTicker(declareEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.c.rpc.Ctx.Done():
			return
		case <-tick.C:
		}
		round, cancel := context.WithTimeout(ctx, declareEvery)
		if err := s.prune(round, owner, schedules); err != nil && ctx.Err() == nil && s.c.rpc.Ctx.Err() == nil {
			s.c.opts.logger.Warn("cannot tell the server which schedules this program declares", "owner", owner, "err", err)
		}
		cancel()
	}
}

// prune names the schedules of this instance, and puts those that are missing.
// It leaves the others as they are, or two versions would take turns.
func (s Schedules) prune(ctx context.Context, owner string, schedules []DeclaredSchedule) error {
	request := &v1.PruneSchedulesRequest{Namespace: s.c.opts.namespace, Owner: owner}
	for _, d := range schedules {
		request.Keep = append(request.Keep, &v1.ScheduleRef{Queue: d.Queue, Name: d.Name})
	}
	var response *v1.PruneSchedulesResponse
	err := s.c.rpc.Do(ctx, "prune the schedules of", quote(owner), func(ctx context.Context, _ bool) (err error) {
		response, err = s.service.PruneSchedules(ctx, request)
		return err
	})
	for _, d := range schedules {
		if slices.ContainsFunc(response.GetMissing(), func(r *v1.ScheduleRef) bool { return r.GetQueue() == d.Queue && r.GetName() == d.Name }) {
			_, failed := s.put(ctx, d.Queue, d.Name, owner, &d.Schedule)
			err = errors.Join(err, failed)
		}
	}
	return err
}
