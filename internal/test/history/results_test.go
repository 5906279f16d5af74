package history

import (
	"slices"
	"testing"
)

func TestCheck_resultsAndCheckpoints(t *testing.T) {
	await := func(sum uint32, start, end int64) Record {
		return Record{Op: Await, Outcome: OK, Task: "a", Sum: sum, Start: ms(start), End: ms(end)}
	}
	finish := func(token string, outcome Outcome, sum uint32, at int64) Record {
		return withSum(complete("a", token, outcome, at, at+1), sum)
	}
	save := func(outcome Outcome, sum uint32, at int64) Record {
		return withSum(under(Checkpoint, "a", "1", outcome, at, at+1, 0), sum)
	}
	resume := func(sum uint32) Record {
		r := deliver("a", "2", 200, 201, 300)
		r.Resumes = sum
		return r
	}
	for name, c := range map[string]struct {
		records []Record
		want    []Kind
	}{
		"seen before it is acknowledged": {history(await(0, 3, 4), await(7, 5, 10), finish("1", OK, 7, 10)), nil},
		"seen though never acknowledged": {history(finish("1", Unknown, 7, 10), await(0, 20, 21), await(7, 30, 31)), nil},
		"seen before it is sent":         {history(await(7, 5, 6), finish("1", OK, 7, 10)), []Kind{BadResult}},
		"seen before it is durable":      {history(finish("1", Unknown, 7, 10), await(7, 5, 12), resume(0)), []Kind{BadResult}},
		"that of another attempt":        {history(finish("1", Unknown, 7, 10), resume(0), finish("2", OK, 9, 210), await(7, 220, 221)), []Kind{BadResult}},
		"lost after its completion":      {history(finish("1", OK, 7, 10), await(0, 20, 21)), []Kind{LostResult}},
		"lost after it was seen":         {history(finish("1", Unknown, 7, 10), await(7, 12, 13), await(0, 20, 21)), []Kind{LostResult}},
		"the last checkpoint":            {history(save(OK, 1, 10), save(OK, 3, 20), save(Unknown, 5, 30), resume(3), left("a", 400)), nil},
		"an unanswered checkpoint":       {history(save(OK, 1, 10), save(Unknown, 5, 30), resume(5), left("a", 400)), nil},
		"an earlier checkpoint":          {history(save(OK, 1, 10), save(OK, 3, 20), resume(1), left("a", 400)), []Kind{BadCheckpoint}},
		"a refused checkpoint":           {history(save(Refused, 1, 10), resume(1), left("a", 400)), []Kind{BadCheckpoint}},
		"no checkpoint":                  {history(save(OK, 1, 10), resume(0), left("a", 400)), []Kind{BadCheckpoint}},
	} {
		report := Check(append(history(add("a", OK, 0, 1), deliver("a", "1", 1, 2, 100)), c.records...), Options{})
		if !slices.Equal(kinds(report), c.want) {
			t.Errorf("%s: %v", name, report)
		}
	}
}
