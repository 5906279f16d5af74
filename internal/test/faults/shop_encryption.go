//go:build linux

package main

import (
	"errors"
	"path/filepath"

	"github.com/switchyard-dev/switchyard/internal/test/leaks"
	"github.com/switchyard-dev/switchyard/internal/test/shop"
)

func (r *shopRun) rotateKey() error {
	err := r.shop.RotateKey(func(p *shop.Part) error {
		defer r.sleep(r.between(1, 2))
		return r.restart(p, (*shop.Part).Stop, 0)
	})
	if err != nil {
		return err
	}
	return r.searchOutbox()
}

// searchOutbox looks for secrets in the rows that wait while the relay is stopped.
func (r *shopRun) searchOutbox() error {
	if err := r.shop.Relay.Stop(); err != nil {
		return err
	}
	var rows string
	err := r.eventually(waitLimit, func() (err error) {
		rows, err = r.shop.OutboxRows()
		return err
	})
	return errors.Join(err, leaks.Check("the outbox", []byte(rows), shop.Secrets...), r.shop.Relay.Start(r.ctx))
}

// searchCluster looks for secrets in a backup, and in the files and logs of all nodes.
func (r *shopRun) searchCluster() error {
	backups := filepath.Join(r.dir, "backups")
	if _, err := r.operate("backup", "create", backups); err != nil {
		return err
	}
	rows, err := leaks.Backups(r.ctx, backups)
	if err != nil {
		return err
	}
	var paths []string
	for _, n := range r.nodes {
		paths = append(paths, n.data, n.output)
	}
	files, err := leaks.Files(paths...)
	return errors.Join(err, leaks.Check("the cluster", append(files, rows...), shop.Secrets...))
}
