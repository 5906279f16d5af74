package steps

import (
	"cmp"
	"context"
	"encoding/hex"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/stepkey"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
)

// Key returns an idempotency key for a step, in the form of a UUID. It changes only if the task is redriven from that step or an earlier
// one, or continues as new. Outside of a handler, it is empty.
func Key(ctx context.Context, name string) string { return addressOf(ctx, name).Key }

// Address returns the address of the wait for a signal that has this name, before or after it begins. Client.Answer then reaches
// that wait alone, and none with the same name after a continuation or a redrive. It needs no escapes in a URL. Outside of a
// handler, it is empty.
func Address(ctx context.Context, name string) string { return AddressOf(ctx, name, "") }

// AddressOf is Address for one of the signals of ReceiveAny or OnSignal.
func AddressOf(ctx context.Context, name, signal string) string {
	a := addressOf(ctx, name)
	if a.Key == "" {
		return ""
	}
	a.Signal = cmp.Or(signal, a.Signal)
	return a.String()
}

func addressOf(ctx context.Context, name string) stepkey.Address {
	r := runOf(ctx)
	if r == nil {
		return stepkey.Address{}
	}
	var task [16]byte
	_, _ = hex.Decode(task[:], []byte(strings.ReplaceAll(r.TaskID(), "-", ""))) // The server has checked it.
	r.mu.Lock()
	defer r.mu.Unlock()
	n := r.resolve(name)
	return stepkey.Address{Key: stepkey.Key(task, r.journal.Epoch(n.stored), n.identity), Identity: n.identity, Signal: n.identity}
}

// Renamed declares that a step was called former in earlier code. It then keeps its outcome, its key and its address, also while workers
// with both versions take turns. Call it before either name is used. Otherwise the task is dead.
func Renamed(ctx context.Context, name, former string) {
	r := runOf(ctx)
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	_, used := r.resolved[name]
	_, formerUsed := r.resolved[former]
	switch {
	case r.formerNames[name] == former && former != "":
	case name == former || !validName(former):
		r.endLocked(misuse(name, "its former name must be another valid name"))
	case r.formerNames[name] != "":
		r.endLocked(misuse(name, "it can have only one former name; give the oldest one that a run may have"))
	case used || formerUsed:
		r.endLocked(misuse(name, "call Renamed before the name or the former name is used"))
	default:
		r.formerNames[name] = former
	}
}

func validName(name string) bool {
	return name != "" && len(name) <= api.MaxStepNameBytes && utf8.ValidString(name) && !strings.ContainsFunc(name, unicode.IsControl)
}

// naming is how the journal knows a step.
type naming struct {
	// stored is the name of its entry, and identity the one in its key.
	stored, identity string
}

// former returns the former name for a record, or "".
func (n naming) former() string {
	if n.stored == n.identity {
		return ""
	}
	return n.identity
}

// names leads from the names in the handler's code to entries. run.mu guards it.
type names struct {
	// formerNames has what the handler has declared, and renamedTo the names of entries by their former names.
	formerNames, renamedTo map[string]string
	resolved               map[string]naming
	// identities has those of the steps that were called.
	identities map[string]bool
}

func newNames(stored *v1.Journal) names {
	n := names{formerNames: map[string]string{}, renamedTo: map[string]string{}, resolved: map[string]naming{}, identities: map[string]bool{}}
	for _, s := range stored.GetSteps() {
		if s.GetFormerName() != "" {
			n.renamedTo[s.GetFormerName()] = s.GetName()
		}
	}
	return n
}

// resolve gives the same answer for a name throughout the run. The caller holds mu.
func (r *run) resolve(name string) naming {
	n, known := r.resolved[name]
	if known {
		return n
	}
	id := cmp.Or(r.formerNames[name], name)
	s := cmp.Or(r.journal.Entry(name), r.journal.Entry(id), r.journal.Entry(r.renamedTo[id]))
	switch {
	case s != nil:
		n = naming{stored: s.GetName(), identity: cmp.Or(s.GetFormerName(), s.GetName())}
	case id != name && r.Has(rpc.FeatureRenamedSteps):
		n = naming{stored: name, identity: id}
	default:
		n = naming{stored: id, identity: id}
	}
	r.resolved[name] = n
	return n
}

// newNamesOfWaits returns the names of the renamed waits for signals that are recorded under their former names. The caller holds mu.
func (r *run) newNamesOfWaits() (all []string) {
	for name, former := range r.formerNames {
		if r.journal.Entry(former).GetType() == v1.StepType_STEP_TYPE_RECEIVE {
			all = append(all, name)
		}
	}
	return all
}
