package claims

import (
	"cmp"
	"maps"
	"math"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// valueClaims bounds the oldest and the newest live tasks that are read of one value. A redrive can bring back many.
const valueClaims = 32

// Read asks for the claims of some values, and for the claim expiries that are due.
type Read struct {
	names             map[rows.UniqueName]bool // true: with the live tasks
	expiriesFrom, now int64
	look              uint64
	// bodyBytes bounds the bodies that are kept whole, because their release will start a time to live.
	bodyBytes int
}

// Found answers Read.
type Found struct {
	values     map[rows.UniqueName]*Value
	tasks      map[uint64]*Task
	expiries   []rows.ClaimExpiry
	dead       map[rows.UniqueName][]rows.StoredTask // for the claim expiries of completed tasks
	nextExpiry int64
}

func nothingFound() Found {
	return Found{
		values:     map[rows.UniqueName]*Value{},
		tasks:      map[uint64]*Task{},
		dead:       map[rows.UniqueName][]rows.StoredTask{},
		nextExpiry: math.MaxInt64,
	}
}

// Run reads the rows.
func (r Read) Run(v rows.View, uid uint64) (Found, error) {
	out := nothingFound()
	// The view may run again with the same request.
	r.names = maps.Clone(r.names)
	if err := r.readExpiries(v, uid, &out); err != nil {
		return out, err
	}
	for name := range r.names {
		if err := r.readValue(v, uid, name, &out); err != nil {
			return out, err
		}
	}
	return out, nil
}

// readExpiries also adds the values that they need to r.names.
func (r *Read) readExpiries(v rows.View, uid uint64, out *Found) (err error) {
	if r.expiriesFrom > r.now {
		return nil
	}
	if out.expiries, out.nextExpiry, err = rows.DueClaimExpiries(v, uid, r.expiriesFrom, r.now, roundValues); err != nil {
		return err
	}
	for _, e := range out.expiries {
		// Releasing a successor needs its state, while a window can be deleted unread.
		if e.Kind == rows.ClaimLive {
			r.names[e.Name] = true
		}
		if _, read := r.names[e.Name]; e.EndsGrace() && !read {
			r.names[e.Name] = false
		}
		if _, read := out.dead[e.Name]; e.Kind == rows.ClaimCompleted && !read {
			if out.dead[e.Name], err = rows.DeadOfValue(v, uid, e.Name, valueClaims); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *Read) readValue(v rows.View, uid uint64, name rows.UniqueName, out *Found) error {
	claims, more, err := rows.ReadClaims(v, uid, name, r.now, valueClaims)
	if err != nil {
		return err
	}
	value := &Value{Claims: claims, more: more}
	out.values[name] = value
	for _, claim := range claims {
		switch {
		case claim.Kind == rows.ClaimWindow:
			row, ok, err := rows.GetID(v, uid, claim.Task.ID)
			if err != nil {
				return err
			}
			if !ok || row.Recalls(claim.Task.ID) {
				value.forgotten = append(value.forgotten, claim.Seq)
			}
		case claim.Kind == rows.ClaimLive && r.names[name]:
			t, err := r.readTask(v, uid, claim)
			if err != nil {
				return err
			}
			out.tasks[claim.Seq] = t
		}
	}
	return nil
}

func (r *Read) readTask(v rows.View, uid uint64, claim rows.Claim) (*Task, error) {
	f, ok, err := rows.FindTask(v, uid, claim.Task.ID)
	// A task and its claim change in one batch and are read in one view, so this cannot be a race.
	if err != nil || !ok || f.Gone || f.Seq != claim.Seq {
		return nil, cmp.Or(err, rows.Corrupt("claim without its task"))
	}
	t := &Task{Found: f, Look: r.look}
	t.Whole = r.bodyBytes > 0 && t.NeedsTimeToLive()
	if t.Whole {
		r.bodyBytes -= f.Size
	} else {
		// These would only be replaced, and a round must not hold thousands of them.
		t.Body.Payload, t.Body.Headers = nil, nil
	}
	return t, nil
}
