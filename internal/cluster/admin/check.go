package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// Kinds and severities of findings.
const (
	severityError   = "error"
	severityWarning = "warning"

	kindNoOwner     = "no_owner"
	kindTwoOwners   = "two_owners"
	kindRowsDiffer  = "rows_differ"
	kindStateDiffer = "state_differs"
	kindDamaged     = "damaged"
	kindMoving      = "moving"
	kindNotChecked  = "not_checked"
	kindUnreachable = "unreachable"
	kindOutsider    = "stranger"
	kindForgotten   = "forgotten"
)

const (
	// Owners that look wrong are looked at again so often, at this pace, those that do not even
	// move less often.
	ownerLooks      = 20
	ownerLooksStill = 4
	ownerPause      = 250 * time.Millisecond
)

// check is a CheckStore under way.
type check struct {
	s       *Service
	buckets []shard.BucketID
	tell    func(*v1.CheckStoreResponse) error
	start   time.Time
	checked atomic.Uint64
	toCheck atomic.Uint64
	bad     bool     // there is an error among the findings
	unseen  []string // replica sets of the store of which no node was seen
	removed []string // replica sets that were removed, and whose nodes were seen
	fenced  []string // replica sets that serve no buckets
	sum     v1.CheckStoreSummary
}

func (s *Service) CheckStore(req *v1.CheckStoreRequest, stream grpc.ServerStreamingServer[v1.CheckStoreResponse]) error {
	return UserError(s.checkStore(stream.Context(), req, stream.Send))
}

// askAgain is the pause before members that did not answer are asked once more.
const askAgain = time.Second

func (s *Service) checkStore(ctx context.Context, req *v1.CheckStoreRequest, tell func(*v1.CheckStoreResponse) error) error {
	if req.GetDeep() && (req.GetOwnersOnly() || len(req.GetBuckets()) > 0) {
		return &shard.Error{Code: shard.InvalidArguments, Reason: "a deep check always covers all rows of all buckets; omit the list of buckets and owners_only"}
	}
	buckets, err := listOrAll(req.GetBuckets(), s.router.BucketCount())
	if err != nil {
		return err
	}
	c := &check{s: s, buckets: buckets, tell: tell, start: time.Now()}
	if err := c.say("asking all members"); err != nil {
		return err
	}
	info := s.router.Info(ctx)
	// A connection to a node that has just started again may not be there yet, and the advice for a member that is gone
	// is a grave one.
	if slices.ContainsFunc(info.ReplicaSets, func(s router.ReplicaSetInfo) bool { return len(s.Answering()) < len(s.Members) }) {
		if !pace.Sleep(ctx, askAgain) {
			return ctx.Err()
		}
		info = s.router.Info(ctx)
	}
	if err := c.report(c.members(info)...); err != nil {
		return err
	}
	if err := c.say("looking for the owner of every bucket"); err != nil {
		return err
	}
	p, err := c.owners(ctx)
	if err != nil {
		return err
	}
	switch {
	case req.GetDeep():
		err = c.deep(ctx, info)
	case !req.GetOwnersOnly():
		err = c.rows(ctx, info, p)
	}
	if err != nil {
		return err
	}
	c.sum.Ok, c.sum.Buckets, c.sum.Took = !c.bad, uint32(len(buckets)), durationpb.New(time.Since(c.start))
	return tell(&v1.CheckStoreResponse{Checked: c.checked.Load(), ToCheck: c.toCheck.Load(), Summary: &c.sum})
}

func (c *check) say(step string) error {
	return c.tell(&v1.CheckStoreResponse{Step: step, Checked: c.checked.Load(), ToCheck: c.toCheck.Load()})
}

func (c *check) report(found ...*v1.StoreFinding) error {
	if len(found) == 0 {
		return nil
	}
	for _, f := range found {
		c.bad = c.bad || f.GetSeverity() == severityError
	}
	return c.tell(&v1.CheckStoreResponse{Checked: c.checked.Load(), ToCheck: c.toCheck.Load(), Findings: found})
}

// members checks which members answer.
func (c *check) members(info router.Info) (found []*v1.StoreFinding) {
	stored := 0
	for i := range info.ReplicaSets {
		set := &info.ReplicaSets[i]
		if !part(set) && answers(set) && !set.OnlyEmptyAnswer() {
			found = append(found, &v1.StoreFinding{
				Severity: severityWarning, Kind: kindOutsider, ReplicaSet: set.Name, Text: "its nodes are running, but it is not part of the store",
				Repair: "add it with: switchyard cluster add-set " + set.Name + "; or stop its nodes",
			})
			continue
		}
		stored++
		c.sum.ReplicaSets++
		if set.Master == "" {
			f := &v1.StoreFinding{
				Severity: severityError, Kind: kindUnreachable, ReplicaSet: set.Name, Text: "its master does not answer, so its buckets cannot be checked",
				Repair: "check its nodes and the network; more than half of its members must be running and connected",
			}
			if r := set.Remains; len(r.Holders) > 0 && !r.Electable() {
				f.Text, f.Repair = "it has lost its majority, so its buckets cannot be checked: "+r.String(), router.WhatHelps
			} else if set.OnlyEmptyAnswer() {
				f.Text, f.Repair = "the nodes that answer have no data, so its buckets cannot be checked", router.WhatHelpsEmpty
			}
			found = append(found, f)
		}
		if set.Fenced() {
			c.fenced = append(c.fenced, set.Name)
			found = append(found, &v1.StoreFinding{
				Severity: severityError, Kind: kindUnreachable, ReplicaSet: set.Name, Text: "it serves no buckets, because it was recovered or removed",
				Repair: "to see what it is waiting for, run: switchyard shard info",
			})
		}
		for _, id := range set.Forgotten {
			found = append(found, &v1.StoreFinding{
				Severity: severityError, Kind: kindForgotten, ReplicaSet: set.Name, Member: id,
				Text: "it has stopped, because it holds committed log entries that the replica set has forgotten", Repair: router.WhatForgotten(id),
			})
		}
		for k := range set.Members {
			if m := &set.Members[k]; m.Err != nil && slices.Contains(set.Forgotten, m.ID) {
				continue
			}
			if f := c.member(set, &set.Members[k]); f != nil {
				found = append(found, f)
			}
		}
		for _, g := range groupOf(set) {
			if set.Status.KeepsStoppedMembers() && !slices.Contains(set.Forgotten, g.GetId()) && !slices.ContainsFunc(set.Members, func(m router.MemberInfo) bool { return m.ID == g.GetId() }) {
				found = append(found, unseen(set.Name, g))
			}
		}
		found = append(found, c.unknownSets(info, set)...)
	}
	for i := range info.Removed {
		set := &info.Removed[i]
		if up := set.Answering(); len(up) > 0 {
			found = append(found, &v1.StoreFinding{
				Severity: severityWarning, Kind: kindOutsider, ReplicaSet: set.Name, Text: "it was removed from the store, but some of its nodes are running", Repair: router.WhatRemoved(set.Name, up),
			})
		}
		c.removed = append(c.removed, set.Name)
	}
	if stored == 0 {
		found = append(found, &v1.StoreFinding{Severity: severityError, Kind: kindUnreachable, Text: "no replica set that is part of a store answers", Repair: "if it does not exist yet, see: switchyard cluster bootstrap --help"})
	}
	return found
}

func (c *check) member(set *router.ReplicaSetInfo, m *router.MemberInfo) *v1.StoreFinding {
	f := &v1.StoreFinding{Severity: severityError, Kind: kindUnreachable, ReplicaSet: set.Name, Member: m.ID}
	switch {
	case m.Err != nil && (!set.Belongs(m.ID) || !set.Status.MembersHoldRows()):
		return nil // it was taken out, or has no rows
	case m.Err != nil:
		f.Text = "it does not answer, so its rows cannot be checked: " + m.Err.Error()
		f.Repair = "start its node; if the node is lost permanently, remove it with: switchyard shard remove-member " + set.Name + " " + m.ID
	case m.State == engine.Failed:
		f.Text = "its store has failed: " + m.Warning
		f.Repair = "see its node's log, and docs/recovery.md"
	case memberState(set, m) == memberNone:
		f.Severity, f.Kind, f.Text = severityWarning, kindOutsider, "its node is running, but it is not a member of the replica set"
		f.Repair = "add it with: switchyard shard add-member " + set.Name + " " + m.ID + "; or stop the node"
	default:
		c.sum.Members++
		return nil
	}
	return f
}

func unseen(set string, g *v1.StorageMember) *v1.StoreFinding {
	return &v1.StoreFinding{
		Severity: severityError, Kind: kindUnreachable, ReplicaSet: set, Member: g.GetId(), Text: "its node is not running, so its rows cannot be checked",
		Repair: "start the node; if it is lost permanently, remove it with: switchyard shard remove-member " + set + " " + g.GetId(),
	}
}

// wasRemoved says that a replica set was removed from the store, as another one noted.
func wasRemoved(info router.Info, name string) bool {
	return slices.ContainsFunc(info.ReplicaSets, func(f router.ReplicaSetInfo) bool { return f.Master != "" && slices.Contains(f.Gone, name) })
}

// unknownSets are those that a set knows and nobody sees.
func (c *check) unknownSets(info router.Info, set *router.ReplicaSetInfo) (found []*v1.StoreFinding) {
	for _, name := range set.Known {
		if !slices.ContainsFunc(info.ReplicaSets, func(f router.ReplicaSetInfo) bool { return f.Name == name }) {
			if wasRemoved(info, name) {
				found = append(found, &v1.StoreFinding{
					Severity: severityWarning, Kind: kindOutsider, ReplicaSet: name, Text: "it was removed from the store, but replica set " + set.Name + " does not know this, for example because it was restored from a backup",
					Repair: "repeat the removal with: switchyard cluster remove-set " + name,
				})
				continue
			}
			c.unseen = append(c.unseen, name)
			found = append(found, &v1.StoreFinding{
				Severity: severityError, Kind: kindUnreachable, ReplicaSet: name, Text: "replica set " + set.Name + " knows it, but none of its nodes is running",
				Repair: "start its nodes; if it was retired and owned no buckets, remove it with: switchyard cluster remove-set " + name,
			})
		}
	}
	return found
}

// owners looks whether every bucket has exactly one owner. What looks wrong may be a move between two
// answers; it is looked at again until it is right, or stays.
func (c *check) owners(ctx context.Context) (*places, error) {
	suspects := slices.Clone(c.buckets)
	var p *places
	for n := 0; ; n++ {
		p = c.s.look(ctx)
		p.silent = slices.DeleteFunc(append(p.silent, c.unseen...), func(set string) bool { return slices.Contains(c.removed, set) })
		p.fenced = c.fenced
		suspects = slices.DeleteFunc(suspects, func(b shard.BucketID) bool { return len(p.claims(b)) == 1 })
		if len(suspects) == 0 || n == ownerLooks || n >= ownerLooksStill && p.resting(suspects) {
			break
		}
		if !pace.Sleep(ctx, ownerPause) {
			return nil, ctx.Err()
		}
	}
	for _, f := range judgeOwners(suspects, p) {
		if err := c.report(f); err != nil {
			return nil, err
		}
	}
	return p, nil
}

// resting says that none of the buckets is in the middle of a move that should end.
func (p *places) resting(buckets []shard.BucketID) bool {
	for _, b := range buckets {
		for _, at := range p.at[b] {
			if len(p.silent) == 0 && (at.moving() || at.state == shard.Sent) {
				return false
			}
		}
	}
	return true
}

// judgeOwners says what is wrong with buckets that have no owner or several, equal ones together.
func judgeOwners(buckets []shard.BucketID, p *places) (found []*v1.StoreFinding) {
	byText := map[string]int{}
	members := map[int][]shard.BucketID{}
	for _, b := range buckets {
		f := judgeOwner(b, p)
		key := f.GetKind() + f.GetText() + f.GetRepair()
		i, ok := byText[key]
		if !ok {
			i = len(found)
			byText[key] = i
			found = append(found, f)
		}
		members[i] = append(members[i], b)
	}
	for i, f := range found {
		f.Buckets = spansOf(members[i])
	}
	return found
}

// chooseOwner advises which of several copies of a bucket to delete. It never names one that is in use in favour of
// one that is not.
func chooseOwner(owners []place, fenced []string) string {
	serves := func(p place) int {
		if slices.Contains(fenced, p.set) {
			return 0
		}
		return 1
	}
	order := func(a, b place) int {
		return cmp.Or(cmp.Compare(a.transfer, b.transfer), cmp.Compare(serves(a), serves(b)))
	}
	newest, oldest := slices.MaxFunc(owners, order), slices.MinFunc(owners, order)
	const save = `(see "Two copies of a bucket" in docs/recovery.md)`
	if order(newest, oldest) == 0 || serves(oldest) > serves(newest) {
		return "it is not known which copy is current; back up both " + save + ", then delete one with: switchyard shard force-drop BUCKETS SET"
	}
	return fmt.Sprintf("%[1]s is the newer owner, but %[2]s may have tasks that it lacks; back up %[2]s %[3]s, then delete its copy with: switchyard shard force-drop BUCKETS %[2]s", newest.set, oldest.set, save)
}

func judgeOwner(b shard.BucketID, p *places) *v1.StoreFinding {
	f := &v1.StoreFinding{Severity: severityError}
	owners := p.claims(b)
	if len(owners) > 1 {
		f.Kind = kindTwoOwners
		for _, o := range owners {
			f.Text += fmt.Sprintf("%s on %s (transfer %d), ", o.state, o.set, o.transfer)
		}
		f.Text += "but a bucket must have only one owner"
		f.Repair = chooseOwner(owners, p.fenced)
		return f
	}
	if len(p.silent) > 0 {
		f.Kind, f.Text = kindNotChecked, "none of the replica sets that answer has it"
		f.Repair = "it may be on " + p.silent[0] + ", which does not answer; check its nodes"
		return f
	}
	f.Kind, f.Text, f.Repair = kindNoOwner, "no replica set has it", "if it is lost, create it again, empty, with: switchyard shard force-create BUCKETS SET"
	for _, at := range p.at[b] {
		switch at.state {
		case shard.Receiving:
			f.Kind = kindMoving
			f.Text = fmt.Sprintf("its move from %s to %s is stuck", at.peer, at.set)
			f.Repair = fmt.Sprintf("it finishes when both masters answer; if %s is lost permanently, keep the rows that have arrived with: switchyard shard force-create BUCKETS %s", at.peer, at.set)
			return f
		case shard.Sent:
			f.Text = fmt.Sprintf("%s moved it to %s, which does not have it", at.set, at.peer)
			f.Repair = fmt.Sprintf("if %s has lost it, restore the rows that the source still has with: switchyard shard force-create BUCKETS %s", at.peer, at.set)
		}
	}
	return f
}
