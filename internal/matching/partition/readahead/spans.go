package readahead

import (
	"math"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// maxSpans bounds the spans of a lane. Beyond it, the closest ones are joined.
const maxSpans = 16

// span includes both of its ends.
type span struct{ from, to rows.Position }

func wholeLane(lane uint8) span {
	return span{rows.Position{Priority: lane}, rows.Position{Priority: lane, Pass: math.MaxInt64, Seq: math.MaxUint64}}
}

// spans are in order, and do not overlap.
type spans []span

func (s spans) with(add span) spans {
	i := 0
	for i < len(s) && s[i].to.Before(add.from) {
		i++
	}
	j := i
	for ; j < len(s) && !add.to.Before(s[j].from); j++ {
		if s[j].from.Before(add.from) {
			add.from = s[j].from
		}
		if add.to.Before(s[j].to) {
			add.to = s[j].to
		}
	}
	s = slices.Replace(s, i, j, add)
	if len(s) <= maxSpans {
		return s
	}
	closest := 1
	for i := 2; i < len(s); i++ {
		if s[i].from.Pass-s[i-1].to.Pass < s[closest].from.Pass-s[closest-1].to.Pass {
			closest = i
		}
	}
	s[closest-1].to = s[closest].to
	return slices.Delete(s, closest, closest+1)
}

// since removes what is before a position.
func (s spans) since(p rows.Position) spans {
	for len(s) > 0 && s[0].to.Before(p) {
		s = s[1:]
	}
	if len(s) > 0 && s[0].from.Before(p) {
		s[0].from = p
	}
	return s
}
