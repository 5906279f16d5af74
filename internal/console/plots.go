package console

import (
	"fmt"
	"math"
	"time"

	"github.com/switchyard-dev/switchyard/internal/console/show"
)

// flow is the last hour of one queue, or the sum of several.
type flow struct {
	// Ready leaves out paused queues, unless it is that of a single one.
	Ready            int64
	Added, Completed float64

	ready, added, completed, age, workers show.Values
}

func flowOf(rows ...queueRow) *flow {
	none := show.Unknown()
	f := &flow{ready: none, added: none, completed: none, age: none, workers: none}
	const last = show.Minutes - 1
	for _, q := range rows {
		waits := !q.Paused() || len(rows) == 1
		for i, m := range q.hour[:last] {
			seconds := m.GetRecorded().AsDuration().Seconds()
			if seconds == 0 {
				continue
			}
			if waits {
				f.ready.Add(i, float64(m.GetReady()))
			}
			f.added.Add(i, float64(m.GetAdded())/seconds)
			f.completed.Add(i, float64(m.GetCompleted())/seconds)
			f.age.Add(i, m.GetBacklogAge().AsDuration().Seconds())
			f.workers.Add(i, float64(m.GetWorkers()))
		}
		// The lines end in the present, so that they agree with the numbers beside them.
		e := q.Explanation
		if waits {
			f.Ready += e.GetReady()
		}
		f.Added += e.GetAddRate()
		f.Completed += e.GetCompleteRate()
		f.age.Add(last, q.Age().Seconds())
		f.workers.Add(last, float64(e.GetWorkers().GetPresent()))
	}
	f.ready[last], f.added[last], f.completed[last] = float64(f.Ready), f.Added, f.Completed
	return f
}

// Gap returns how many more tasks a second are added than completed. They pile up, or they die.
func (f *flow) Gap() float64 { return max(0, f.Added-f.Completed) }

// The plots are made from one that has the time, the mark and the axis.

func (f *flow) readyPlot(p show.Plot) show.Plot {
	p.Label = "Ready tasks over the last hour, " + show.Count(f.Ready) + " now"
	p.Series = []show.Series{{Name: "Ready", Style: "ink", Values: f.ready}}
	return p
}

func (f *flow) ratesPlot(p show.Plot) show.Plot {
	p.Label = fmt.Sprintf("Tasks per second over the last hour: %s added, %s completed now", show.Rate(f.Added), show.Rate(f.Completed))
	p.Series = []show.Series{{Name: "Added", Style: "in", Values: f.added}, {Name: "Completed", Style: "out", Values: f.completed}}
	return p
}

func (f *flow) agePlot(p show.Plot) show.Plot {
	s, longest := show.Series{Name: "Waited", Style: "ink", Values: f.age}, 0.0
	for _, x := range s.Values {
		if !math.IsNaN(x) {
			longest = max(longest, x)
		}
	}
	unit := 1.0
	switch p.Unit = " s"; {
	case longest > 5400:
		p.Unit, unit = " h", 3600
	case longest > 120:
		p.Unit, unit = " min", 60
	}
	for i := range s.Values {
		s.Values[i] /= unit
	}
	// Colour means state, so a wait is red only if it has been too long.
	if longest > show.Late.Seconds() {
		s.Style = "age"
	}
	p.Label = "How long the oldest ready task has waited, over the last hour; at most " + show.Duration(time.Duration(longest)*time.Second)
	p.Series = []show.Series{s}
	return p
}

func (f *flow) workersPlot(p show.Plot) show.Plot {
	p.Label = fmt.Sprintf("Workers over the last hour, %.0f now", f.workers[show.Minutes-1])
	p.Steps, p.Series = true, []show.Series{{Name: "Workers", Style: "ink", Values: f.workers}}
	return p
}
