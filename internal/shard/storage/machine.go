package storage

import (
	"errors"
	"fmt"
	"runtime/debug"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// panicked is the error of a function that panicked. It contains the stack, because the panic is
// reported nowhere else.
func panicked(bucket shard.BucketID, fn string, p any) error {
	return &shard.Error{Code: shard.FunctionFailed, Bucket: bucket, Reason: fmt.Sprintf("%s panicked: %.4096s\n%s", fn, fmt.Sprint(p), debug.Stack())}
}

// machine is the storage as the engine drives it.
type machine struct{ s *Storage }

// Reset reads everything that is kept in memory from the rows.
func (m machine) Reset(r engine.Reader) error {
	// The rows may come from another member, whose writes were not captured here. A move that went
	// on would miss them, so every move that relies on a capture has to start again.
	m.s.captures.lose()
	m.s.cuts.changes.Add(1)
	if err := m.s.metadata.read(r); err != nil {
		return err
	}
	if err := m.s.splits.read(r); err != nil {
		return err
	}
	// The table has to have room for the upper halves before their states are read.
	if st := m.s.splits.state.Load(); st != nil {
		m.s.table.grow(st.limit())
	}
	m.s.splits.signal()
	return m.s.table.read(r)
}

func (machine) Splits() {}

// Apply carries out a command. The outcome must follow from the rows and the command alone, never
// from a clock, the order of a map, the configuration of this member, or a row that it cannot read
// at the moment; the engine handles its own errors. A panic is an outcome like an error, because it
// happens on all replicas.
func (m machine) Apply(etx engine.Tx, cmd *engine.Command) ([]byte, error) {
	if cmd.Bucket != 0 || cmd.Function != fnNothing {
		m.s.cuts.changes.Add(1)
	}
	if cmd.Bucket == 0 {
		return m.s.callSystem(etx, cmd)
	}
	return m.s.callWrite(etx, cmd)
}

// unknownCommand stops this member at a command that its version of Switchyard cannot carry out.
// Other members may know the command. If this one skipped it, its rows would differ from theirs.
func unknownCommand(cmd *engine.Command, why error) error {
	return engine.Fatal(fmt.Errorf("the log calls function %q, which this version of the program does not support: %w; start the version that wrote it, or a newer one", cmd.Function, why))
}

var (
	errNoFunction = errors.New("this member does not have the function")
	// errUnreadable is returned by the storage's own functions for arguments that they cannot
	// decode. The member that logged the call has checked that its own version can, so it runs
	// another version.
	errUnreadable = errors.New("its arguments cannot be read")
)

// logged returns the function that carries out a command of the log.
func (s *Storage) logged(cmd *engine.Command) (writeFunc, error) {
	fn, ok := s.writes[cmd.Function]
	var err error
	if !ok {
		err = errNoFunction
	} else if fn.known != nil {
		// The member that logged the call accepted these arguments, but it may have run another version.
		err = fn.known(cmd.Args)
	}
	if err == nil {
		return fn, nil
	}
	if old, ok := s.retired(cmd); ok {
		return old, nil
	}
	return fn, err
}

// retired returns the function of an earlier release that knows the arguments of a command, if there is one.
func (s *Storage) retired(cmd *engine.Command) (writeFunc, bool) {
	old, ok := s.opts.Registry.retired[cmd.Function]
	return old, ok && old.known(cmd.Args) == nil
}

// callWrite carries out a call of a registered function.
func (s *Storage) callWrite(etx engine.Tx, cmd *engine.Command) (result []byte, err error) {
	s.served.Add(1)
	fn, err := s.logged(cmd)
	if err != nil {
		return nil, unknownCommand(cmd, err)
	}
	// The function is deterministic, so it panics on every member, and the call fails the same way
	// everywhere. The engine discards what it has written.
	defer func() {
		if p := recover(); p != nil {
			result, err = nil, panicked(cmd.Bucket, cmd.Function, p)
		}
	}()
	if fn.data {
		s.dataCalls.Lock()
		defer s.dataCalls.Unlock()
	}
	tx := &s.tx
	if err := s.enter(tx, etx, cmd); err != nil {
		return nil, err
	}
	result, err = guarded(cmd.Bucket, cmd.Function, fn.call, tx, cmd.Args)
	if err == ErrNotMigrated {
		if old, ok := s.retired(cmd); ok {
			result, err = guarded(cmd.Bucket, cmd.Function, old.call, tx, cmd.Args)
		}
	}
	// The function wanted to delete a range that is too large before its bucket is split. The hint
	// to split this bucket first exists in memory only, so it does not make members differ.
	if tx.pair != nil && errors.Is(err, shard.TransferIsInProgress) {
		s.splits.unthrottle(tx.pair.lower)
	}
	return result, err
}

// enter directs a transaction to the bucket of a command, if that takes writes.
func (s *Storage) enter(tx *Tx, etx engine.Tx, cmd *engine.Command) error {
	tx.tx, tx.r, tx.bucket, tx.time, tx.pair, tx.written = etx, etx, cmd.Bucket, cmd.Time, nil, 0
	tx.splitting = false
	tx.member = s
	if tx.restore = s.metadata.restore.Load(); tx.restore != 0 && !s.writes[cmd.Function].restore {
		return ErrRestoring
	}
	// Most stores have never been doubled, and pay only for this test.
	if split := s.splits.logged(); split != nil || cmd.View != 0 {
		if err := s.aimTx(tx, split, cmd); err != nil {
			return err
		}
	}
	// This is the only check of the state that counts for a write. It happens at the command's
	// place in the log, so no seal or handover can come between the check and the write.
	state := s.table.load(cmd.Bucket).state()
	if err := state.CheckWrite(cmd.Bucket, ""); err != nil && !(state == shard.ReadOnly && s.writes[cmd.Function].migration) {
		return withDestination(err, s.table.destination(cmd.Bucket))
	}
	// If the bucket is being copied, the function's keys are noted as it writes them, and so before
	// their rows become visible. The copying relies on that order; see send.visibleChanges.
	tx.capture = s.captures.of(cmd.Bucket)
	return nil
}

// callSystem carries out a system function. A panic may leave half of a change in memory, so the
// state in memory is then read again from the rows.
func (s *Storage) callSystem(etx engine.Tx, cmd *engine.Command) (result []byte, err error) {
	defer func() {
		if p := recover(); p != nil {
			result, err = nil, panicked(0, cmd.Function, p)
			s.opts.Logger.Error("a storage function panicked; the command has no effect", "replica_set", s.opts.ReplicaSet, "err", err)
			// A member whose memory no longer matches its rows would decide differently from the
			// others, so it stops if it cannot read them.
			if resetErr := (machine{s}).Reset(etx); resetErr != nil {
				err = engine.Fatal(errors.Join(err, resetErr))
			}
		}
	}()
	if result, err = s.applySystem(etx, cmd); err == errUnreadable {
		err = unknownCommand(cmd, err)
	}
	return result, err
}

func withDestination(err error, destination string) error {
	var e *shard.Error
	if destination != "" && errors.As(err, &e) {
		c := *e
		c.Destination = destination
		return &c
	}
	return err
}
