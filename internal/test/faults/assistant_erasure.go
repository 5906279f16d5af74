//go:build linux

package main

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"

	"github.com/switchyard-dev/switchyard/internal/test/assistant"
	"github.com/switchyard-dev/switchyard/internal/test/leaks"
)

// erasedTenant is in all that its users send.
const erasedTenant = "zebrafinch"

// erasure has the fields of `erasure get` that the run looks at.
type erasure struct {
	State   string
	Pending []struct{ Member string }
}

// eraseTenant lets a tenant leave in the middle of its chats, while the others go on.
func (r *assistantRun) eraseTenant() error {
	r.rnd = rand.New(rand.NewPCG(r.seed, 0))
	leaving := assistant.StartUsers(r.ctx, r.app, r.seed, erasedTenant)
	r.sleep(r.between(20, 30))
	if err := r.searchTenant(); err == nil {
		return errors.New("the search does not find the tenant before its erasure")
	}
	master, err := r.findMaster()
	if err != nil {
		return err
	}
	leaving.Close()

	r.progress("a tenant is erased, and the master is killed")
	if _, err := r.operate("task", "erase", "--fairness-key", erasedTenant, "--id", "leaving", "--yes", "--no-wait"); err != nil {
		return err
	}
	r.sleep(r.between(0, 2))
	master.kill()
	err = r.awaitErasure(func(e erasure) bool { return len(e.Pending) == 1 && e.Pending[0].Member == master.name })
	if err := errors.Join(err, r.up(master)); err != nil {
		return err
	}
	if err := r.awaitErasure(func(e erasure) bool { return strings.EqualFold(e.State, "done") }); err != nil {
		return err
	}
	return r.searchTenant()
}

func (r *assistantRun) awaitErasure(ok func(erasure) bool) error {
	return r.eventually(settleLimit, func() error {
		var e erasure
		if err := r.query(&e, "erasure", "get", "leaving"); err != nil || ok(e) {
			return err
		}
		return fmt.Errorf("the erasure is %+v", e)
	})
}

// searchTenant returns an error for each answer, file and new backup that has the erased tenant.
func (r *assistantRun) searchTenant() (found error) {
	search := func(place string, data []byte, err error) {
		if err == nil && bytes.Contains(data, []byte(erasedTenant)) {
			err = fmt.Errorf("the tenant is in %s", place)
		}
		found = errors.Join(found, err)
	}
	commands := []string{"task search --limit 0", "erasure list", "access audit"}
	for _, queue := range []string{"chats", "documents", "embeddings"} {
		commands = append(commands, "task list --limit 0 --state all "+queue, "queue describe "+queue, "queue errors "+queue)
	}
	for _, command := range commands {
		out, err := r.operate(append(strings.Fields(command), "-o", "json")...)
		search("the answer to "+command, []byte(out), err)
	}
	for _, n := range r.serving {
		for _, path := range []string{n.data, n.output} {
			files, err := leaks.Find(path, erasedTenant)
			if len(files) > 0 {
				err = fmt.Errorf("the tenant is in %v", files)
			}
			found = errors.Join(found, err)
		}
	}
	backups := filepath.Join(r.dir, fmt.Sprint("backup-", r.rnd.Uint32()))
	if _, err := r.operate("backup", "create", backups); err != nil {
		return errors.Join(found, err)
	}
	rows, err := leaks.Backups(r.ctx, backups)
	search("a new backup", rows, err)
	return found
}
