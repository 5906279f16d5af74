//go:build linux

package main

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/shop"
)

// restart ends a part of the shop with Stop or Kill, and starts it again after a while.
func (r *shopRun) restart(p *shop.Part, end func(*shop.Part) error, down time.Duration) error {
	r.say("the shop's %s is down for %v", p.Name, down)
	err := end(p)
	r.sleep(down)
	return errors.Join(err, p.Start(r.ctx))
}

func (r *shopRun) deploy() error {
	err := r.restart(r.shop.Endpoint, (*shop.Part).Stop, r.between(8, 14))
	for _, p := range []*shop.Part{r.shop.Worker, r.shop.Web, r.shop.Relay, r.shop.Push} {
		err = errors.Join(err, r.restart(p, (*shop.Part).Stop, r.between(0, 1)))
	}
	r.sleep(r.between(2, 4))
	return err
}

func (r *shopRun) stopRelay() error {
	if err := r.shop.Relay.Stop(); err != nil {
		return err
	}
	r.sleep(r.between(8, 14))
	rows, err := r.shop.BackdateOutbox()
	if err == nil && rows == 0 {
		err = errors.New("no row has waited for the relay")
	}
	r.say("the relay is back, and %d rows are a day old", rows)
	return errors.Join(err, r.shop.Relay.Start(r.ctx))
}

// switchDatabase waits for the relay to follow, because a later fault may restart it.
func (r *shopRun) switchDatabase() error {
	if err := r.shop.SwitchOver(r.ctx); err != nil {
		return err
	}
	r.say("the shop's database has moved")
	r.sleep(r.between(3, 5))
	return await.Poll(r.ctx, await.Limit, 100*time.Millisecond, func() error {
		if !r.shop.OutboxIsEmpty() {
			return errors.New("the relay has not followed the database")
		}
		return nil
	})
}

// killWorkers kills each only twice, since a task with three attempts may rightly die of a third crash.
func (r *shopRun) killWorkers() (err error) {
	for range 2 {
		for _, p := range []*shop.Part{r.shop.Worker, r.shop.Relay, r.shop.Push} {
			err = errors.Join(err, r.restart(p, (*shop.Part).Kill, r.between(0, 2)))
			r.sleep(r.between(1, 3))
		}
	}
	return err
}

// badRelease breaks shipping. In half of all runs it later breaks refunds too, so that failure handlers fail as well.
func (r *shopRun) badRelease() error {
	broken := []string{"ship"}
	if r.chance(0.5) {
		broken = append(broken, "refund")
	}
	for _, effect := range broken {
		r.say("from now on, every attempt to %s fails", effect)
		if err := r.breakUntilOrdersDie(effect); err != nil {
			return err
		}
	}
	r.say("the release is fixed")
	for _, effect := range broken {
		if err := r.shop.Repair(effect); err != nil {
			return err
		}
	}
	// The old worker reports its last failures as it stops, so the list of dead tasks is complete afterwards.
	if err := r.restart(r.shop.Worker, (*shop.Part).Stop, 0); err != nil {
		return err
	}
	return r.redriveOrders()
}

// redriveOrders follows the advice for half of the dead tasks, and redrives the rest together. A release may lack the flag for that.
func (r *shopRun) redriveOrders() error {
	dead, err := r.deadOrders()
	together := r.plan.release == ""
	if together {
		dead = dead[:len(dead)/2]
	}
	for _, id := range dead {
		err = errors.Join(err, r.followAdvice(id))
	}
	if together && err == nil {
		err = r.enter("switchyard queue redrive orders --all --skip-handled")
	}
	return err
}

func (r *shopRun) breakUntilOrdersDie(effect string) error {
	const deaths = 20
	before, err := r.deadOrders()
	if err != nil {
		return err
	}
	if err := r.shop.Break(effect); err != nil {
		return err
	}
	return await.Poll(r.ctx, settleLimit, time.Second, func() error {
		dead, err := r.deadOrders()
		if err == nil && len(dead) < len(before)+deaths {
			return fmt.Errorf("only %d tasks have died", len(dead)-len(before))
		}
		return err
	})
}

// deadOrders returns the dead tasks in the queue of orders, with children and failure handlers. The operator leaves the other
// queues alone, where a redrive would hide what other faults have done.
func (r *shopRun) deadOrders() (ids []string, err error) {
	out, err := r.operate("task", "list", "orders", "--state", "dead", "--limit", "0", "--quiet")
	return strings.Fields(out), err
}

// followAdvice runs the first command that `explain` recommends for a task, if that is still dead and there is one.
func (r *shopRun) followAdvice(id string) error {
	var explanation struct {
		State   string
		Reasons []struct {
			Remedies []struct{ Command string }
		}
	}
	if err := r.query(&explanation, "explain", "orders", id); err != nil {
		return err
	}
	for _, reason := range explanation.Reasons {
		for _, remedy := range reason.Remedies {
			if explanation.State == "dead" && remedy.Command != "" {
				return r.enter(remedy.Command)
			}
		}
	}
	r.say("nothing is recommended for %s, which is %s", id, explanation.State)
	return nil
}
