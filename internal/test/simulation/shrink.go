package main

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/switchyard-dev/switchyard/internal/test/simulation/plan"
)

// A faultSet has the numbers of some faults of a plan. The zero value stands for all.
type faultSet struct {
	chosen  bool
	numbers []int
}

func only(numbers []int) faultSet { return faultSet{true, numbers} }

// skipped has a bit for each fault that is not in the set.
func (s faultSet) skipped() uint64 {
	if !s.chosen {
		return 0
	}
	var kept uint64
	for _, n := range s.numbers {
		kept |= 1 << n
	}
	return ^kept
}

// String implements flag.Value.
func (s *faultSet) String() string {
	switch {
	case !s.chosen:
		return "all"
	case len(s.numbers) == 0:
		return "none"
	}
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(s.numbers), "[]"), " ", ",")
}

// Set implements flag.Value.
func (s *faultSet) Set(text string) error {
	*s = faultSet{chosen: text != "all"}
	if text == "all" || text == "none" {
		return nil
	}
	for part := range strings.SplitSeq(text, ",") {
		n, err := strconv.Atoi(part)
		if err != nil || n < 0 || n >= plan.MaxFaults {
			return fmt.Errorf("%q is not the number of a fault", part)
		}
		s.numbers = append(s.numbers, n)
	}
	return nil
}

// shrink leaves out ever smaller groups of faults for as long as the run still breaks the same rule.
//
// Leaving one out changes the course of all that follows. So a failure that needs exact timing can keep faults that have nothing
// to do with it.
func shrink(failed outcome, run func(faultSet) (outcome, error)) (outcome, error) {
	var kept []int
	for i, f := range plan.Draw(failed.seed).Faults {
		// A crash does not tell its time.
		if f.At <= failed.Simulated || failed.Simulated == 0 {
			kept = append(kept, i)
		}
	}
	for size := (len(kept) + 1) / 2; size > 0; size /= 2 {
		for at := 0; at < len(kept); {
			fewer := slices.Delete(slices.Clone(kept), at, min(at+size, len(kept)))
			r, err := run(only(fewer))
			if err != nil {
				return failed, err
			}
			if r.Broken == failed.Broken {
				failed = r
				kept = fewer
			} else {
				at += size
			}
		}
	}
	return failed, nil
}
