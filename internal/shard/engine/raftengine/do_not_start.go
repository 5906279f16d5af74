package raftengine

import (
	"errors"
	"io"
	"io/fs"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/switchyard-dev/switchyard/internal/shard"
)

// heldBackName is a file that keeps the data from being used, and says why. Nothing but Recover or a person
// removes it.
const heldBackName = "do-not-start"

// heldBack marks an error after which no start may use the data, and nobody may delete it.
type heldBack struct{ error }

func (e *Engine) HoldBack(reason error) { e.fail(heldBack{reason}) }

// markHeldBack makes later starts refuse, if err asks for that.
func (e *Engine) markHeldBack(err error) {
	var held heldBack
	if !errors.As(err, &held) {
		return
	}
	if err := writeFile(e.fs, e.dir, heldBackName, []byte(held.Error()+"\n")); err != nil {
		e.opts.Logger.Error("cannot mark the data as unusable; it may be used again after a restart", "error", err)
	}
	var lost forgotten
	if !errors.As(held.error, &lost) {
		return
	}
	// This is recorded before it is reported, so that a restart can repeat a report that did not get through.
	if err := e.Forgot(e.Identity()); err != nil {
		e.opts.Logger.Warn("after a restart, this member will not be able to report its log entries to the others", "error", err)
	}
	e.reportForgotten()
}

// checkHeldBack refuses data that was held back.
func checkHeldBack(fsys vfs.FS, dir string) error {
	path := fsys.PathJoin(dir, heldBackName)
	f, err := fsys.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		// The marker may exist, so starting is not safe.
		return &shard.Error{Code: shard.StoreFailed, Err: err}
	}
	defer f.Close()
	text, err := io.ReadAll(f)
	if err != nil {
		return &shard.Error{Code: shard.StoreFailed, Err: err}
	}
	return &shard.Error{Code: shard.StoreFailed, Reason: "this data is marked as unusable by the file " + path, Err: errors.New(strings.TrimSpace(string(text)))}
}
