package pgengine

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine/pgdb"
)

var epoch = time.Unix(1000, 0)

func TestWatch_decides(t *testing.T) {
	type look struct {
		after     time.Duration
		seq       int64
		writer    int64
		successor *string
		lacks     bool
	}
	const own, other = 1, 2
	silence := func(d time.Duration) []look {
		return []look{{seq: 5, writer: other}, {after: d, seq: 5, writer: other}}
	}
	for name, c := range map[string]struct {
		looks           []look
		leading, humble bool
		askedAgo        time.Duration
		want            step
	}{
		"a master that writes":            {looks: []look{{seq: 5, writer: other}, {after: time.Hour, seq: 6, writer: other}}, want: stay},
		"a short silence":                 {looks: silence(time.Second - 1), want: stay},
		"a long silence":                  {looks: silence(time.Second), want: takeOver},
		"nobody asked since it began":     {looks: silence(time.Second), askedAgo: time.Second, want: stay},
		"a master that has resigned":      {looks: []look{{seq: 5, writer: other, successor: new("")}}, want: takeOver},
		"nobody asked for long":           {looks: []look{{seq: 5, writer: own}}, askedAgo: time.Minute, want: stay},
		"being the successor":             {looks: []look{{seq: 5, writer: other, successor: new("me")}}, want: takeOver},
		"another successor":               {looks: []look{{seq: 5, writer: own, successor: new("you")}}, want: stay},
		"its own term that has ended":     {looks: []look{{seq: 5, writer: own}}, want: takeOver},
		"its own term that has failed":    {looks: []look{{seq: 5, writer: own}}, humble: true, want: stay},
		"the others' turn after that":     {looks: silence(time.Second), humble: true, want: stay},
		"no other that takes its turn":    {looks: silence(2 * time.Second), humble: true, want: takeOver},
		"its own silence":                 {looks: []look{{seq: 5, writer: own}, {after: time.Hour, seq: 5, writer: own}}, leading: true, want: stay},
		"a later term":                    {looks: []look{{seq: 5, writer: other}}, leading: true, want: stepDown},
		"a loss, even if others write on": {looks: []look{{seq: 5, writer: other}, {seq: 9, writer: other, lacks: true}}, want: reportLoss},
	} {
		w := watch{name: "me", silence: time.Second, own: own}
		if c.humble {
			w.humbleUntil = epoch.Add(time.Minute)
		}
		var got verdict
		for _, l := range c.looks {
			head := pgdb.Entry{Position: pgdb.Position{Seq: l.seq, Term: 1, Writer: l.writer}, Confirmed: l.seq - 1, Successor: l.successor}
			now := epoch.Add(l.after)
			v := evidence{watermarks: []pgdb.Watermark{{Lineage: "g"}}, round: round{began: now.Add(-c.askedAgo)}}
			got = w.see(pgdb.Look{Lineage: "g", Head: head, Lacks: []bool{l.lacks}}, v, c.leading, now)
		}
		assert.Equal(t, c.want, got.step, name)
	}
}

func TestWatch_trustsOnlyADatabaseThatHasAllWatermarks(t *testing.T) {
	for name, c := range map[string]struct {
		knew, has, stopped string
		// lacks is the lineage of a watermark that the journal lacks, and master that of another node which leads.
		lacks, master string
		unasked       bool
		want          step
	}{
		"a whole database":                        {knew: "g", has: "g", want: takeOver},
		"before the others were asked":            {knew: "g", has: "g", unasked: true, want: hesitate},
		"a stale copy":                            {knew: "g", has: "g", lacks: "g", want: reportLoss},
		"one that is known to be stale":           {knew: "g", has: "g", stopped: "x", want: shun},
		"a loss that was accepted":                {knew: "g/1/a", has: "g/1/a", lacks: "g", want: takeOver},
		"a loss that was accepted just now":       {knew: "g", has: "g/1/a", lacks: "g", want: restart},
		"a copy from before that":                 {knew: "g", has: "g", lacks: "g/1/a", want: reportLoss},
		"such a copy that had stopped":            {knew: "g", has: "g", stopped: "x", lacks: "g/1/a", want: reportLoss},
		"two copies that were both accepted":      {knew: "g/1/b", has: "g/1/b", lacks: "g/1/a", want: reportLoss},
		"a copy accepted while the original runs": {knew: "g/1/a", has: "g/1/a", master: "g", want: reportLoss},
		"a new database":                          {want: stay},
		"an empty one in the place of the old":    {lacks: "g", want: shun},
		"a restore into an empty one":             {has: "g/1/a", want: restart},
		"another store in its place":              {knew: "g", has: "h", want: shun},
		"a store that was bootstrapped again":     {knew: "h", has: "h", lacks: "g", want: takeOver},
		"another store beside a master":           {knew: "h", has: "h", master: "g", want: shun},
	} {
		w := watch{lineage: c.knew, silence: time.Second}
		v := evidence{}
		if c.lacks != "" {
			v.watermarks = []pgdb.Watermark{{Lineage: c.lacks}}
		}
		if c.master != "" {
			v.masters = map[string]string{"n": c.master}
		}
		if !c.unasked {
			v.began = epoch
		}
		l := pgdb.Look{Lineage: c.has, Stopped: c.stopped, Head: pgdb.Entry{Successor: new("")}, Lacks: []bool{true}}
		assert.Equal(t, c.want, w.see(l, v, false, epoch).step, name)
	}
}

func TestWatermarks_keepTheLatestOfEachBranchInWhateverOrderTheyCome(t *testing.T) {
	watermark := func(lineage string, seq, term, writer int64) pgdb.Watermark {
		return pgdb.Watermark{Lineage: lineage, Position: pgdb.Position{Seq: seq, Term: term, Writer: writer}}
	}
	kept := []pgdb.Watermark{watermark("g/1/a", 90, 30, 100), watermark("g/1/a", 70, 30, 101), watermark("h", 1, 1, 1)}
	void := []pgdb.Watermark{watermark("g/1/a", 89, 30, 100), watermark("g", 1000, 50, 7)}
	all := slices.Concat(kept, void)
	for term := range int64(30) {
		all = append(all, watermark("g/1/a", term, term, term))
	}
	for seed := range uint64(100) {
		rand.New(rand.NewPCG(seed, 0)).Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		var m Watermarks
		m.Add(all...)
		assert.Subset(t, m.All(), kept, "seed %d", seed)
		assert.Len(t, m.All(), watermarksPerOrigin+1)
		for _, v := range void {
			assert.NotContains(t, m.All(), v)
		}
	}
}

func TestWatch_replacesAMasterWhosePortRefusesUnlessItWritesOn(t *testing.T) {
	w := watch{name: "me", silence: time.Hour, own: 1}
	see := func(seq int64) step {
		head := pgdb.Entry{Position: pgdb.Position{Seq: seq, Term: 1, Writer: 2}}
		return w.see(pgdb.Look{Lineage: "g", Head: head}, evidence{alone: true}, false, epoch).step
	}
	assert.Equal(t, stay, see(5))
	w.refused = true
	assert.Equal(t, takeOver, see(5))
	assert.Equal(t, stay, see(6))
}
