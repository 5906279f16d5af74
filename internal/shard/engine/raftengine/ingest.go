package raftengine

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/hashicorp/raft"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pebblerows"
)

// A table is the data of an ordinary log entry, so Raft alone brings it to every member. The log keeps it in a side
// file, and Pebble takes a hard link to that file: the rows are written once. Each member is free to write the table's
// rows one by one instead, with the same result, and does so whenever linking is not possible at once.

const (
	// ingestName is the link that is handed to Pebble, which removes it.
	ingestName = "ingest.tmp"
	// minIngestBytes is the size from which a table is worth a file and its syncs.
	minIngestBytes = 128 << 10
)

func (e *Engine) MakeTable(rows iter.Seq2[[]byte, []byte]) ([]byte, error) {
	return pebblerows.MakeTable(rows)
}

// sideloads reports whether the log should keep the data of an entry in a file of its own.
func (e *Engine) sideloads(l *raft.Log) bool {
	return len(l.Data) >= minIngestBytes && l.Type == raft.LogCommand && engine.HasTable(l.Extensions) && e.room.now() == roomAmple
}

// tableGate keeps tables out of Pebble until the latest command that called ExpectTables is durable in the rows. The
// zero value is open, which is right for rows that have just been read from the disk.
type tableGate struct {
	shut    bool
	flushed <-chan struct{}
}

// open reports whether a table may be ingested. It starts the flush, so moves without tables cause none, and does
// not wait for it, because all other commands would wait too.
func (g *tableGate) open(db *pebble.DB) (_ bool, err error) {
	if g.shut && g.flushed == nil {
		g.flushed, err = db.AsyncFlush()
		return false, err
	}
	select {
	case <-g.flushed:
		*g = tableGate{}
	default:
	}
	return !g.shut, nil
}

func (t *tx) ExpectTables() { t.f.gate = tableGate{shut: true} }

func (t *tx) Ingest() error {
	// What earlier commands wrote, a deletion of this range above all, must be older than the table.
	if err := t.Flush(); err != nil {
		return err
	}
	return t.Guard(func() error {
		if linked, err := t.f.linkTable(); linked || err != nil {
			return err
		}
		return t.PutTable(t.f.cmd.Args)
	})
}

// linkTable gives the side file of the current entry to Pebble, and reports whether that was possible.
func (f *fsm) linkTable() (bool, error) {
	e := f.e
	if e.wal == nil {
		return false, nil
	}
	// Each member decides by itself what to sideload, so the entry may have a file elsewhere and none here.
	path, ok := e.wal.SideFile(f.index, f.cmd.Args)
	if !ok {
		return false, nil
	}
	if open, err := f.gate.open(f.db); !open {
		return false, err
	}
	// The rows on disk must never have what the log on disk lacks.
	if err := e.log.Sync(); err != nil {
		return false, fmt.Errorf("log: %w", err)
	}
	// Pebble removes the name that it is given, but the log still needs its file for replays and for replicas. A link
	// that a crash leaves behind is removed by removeStrayRows.
	link := e.fs.PathJoin(e.dir, ingestName)
	if err := e.fs.Link(path, link); err != nil {
		// The log may be on another file system, for example.
		e.opts.Logger.Debug("cannot link a table; writing its rows instead", "error", err)
		return false, nil
	}
	f.timer.begin()
	err := f.db.Ingest(context.Background(), []string{link})
	f.timer.end()
	// A full disk must not end the engine. Written one by one, the rows go to a memtable, whose flush Pebble repeats
	// until there is space.
	if errors.Is(err, syscall.ENOSPC) {
		return false, e.fs.RemoveAll(link)
	}
	if err != nil {
		return false, fmt.Errorf("rows: %w", err)
	}
	select {
	case e.linked <- struct{}{}:
	default:
	}
	e.metrics.ingested.Add(int64(len(f.cmd.Args)))
	return true, nil
}

// Ingested returns how many bytes of tables have become rows without being written again, since Open.
func (e *Engine) Ingested() int64 { return e.metrics.ingested.Load() }
