package report

import (
	"testing"

	"github.com/switchyard-dev/switchyard/bench/internal/scenario"
	"github.com/switchyard-dev/switchyard/bench/internal/system"
)

func backlogOf(row string, size, empty, batches, drain float64) Measurement {
	const rate = scenario.Rate
	return measured(row, system.Replicas, figures{
		scenario.Size: size, rate.In(scenario.Empty): empty, rate.In(scenario.Batches): batches, rate.In(scenario.Drain): drain,
	})
}

func TestTables_compareFullTasksWithBareOnesAndWithTheEmptyQueue(t *testing.T) {
	expect(t, &File{Measurements: []Measurement{
		rate("add-64", system.Replicas, 100), rate("add-full", system.Replicas, 90), rate("fleet-full", system.Replicas, 10),
		backlogOf("backlog", 1e6, 400, 300, 200), backlogOf("backlog-full", 1e6, 200, 180, 50),
	}},
		"| 64 adders | 100/s | 90/s | 0.90× | ≥0.8× bare | met |",
		"kept | – | 10/s | – | ≥0.6× bare | unmeasured |",
		"empty queue | 400/s | 200/s | 0.50× | ≥0.5× bare | met |",
		"1,000,000 waiting | 300/s | 180/s | 0.90× | ≥0.8× the empty queue | met |",
		"| drain of 1,000,000 | 200/s | 50/s | 0.25× | ≥0.5× bare | **missed** |",
	)
}

func TestTables_giveASmallBacklogARatioButNoVerdict(t *testing.T) {
	expect(t, &File{Measurements: []Measurement{backlogOf("backlog", 1000, 4, 4, 4), backlogOf("backlog-full", 1000, 3, 3, 3)}},
		"| drain of 1,000 | 4/s | 3/s | 0.75× | ≥0.5× bare | unmeasured |")
}

func TestTables_judgeALargeBacklogByItsWorstRound(t *testing.T) {
	round := func(peak, elections float64) Measurement {
		return measured("large-backlog", system.Replicas, figures{
			scenario.Size: 1e7, scenario.BudgetMB: 900, scenario.PeakMB: peak, scenario.Elections: elections,
			scenario.Rate.In(scenario.AtTenth(scenario.Drain)): 100, scenario.Rate.In(scenario.Drain): 80,
		})
	}
	expect(t, &File{Measurements: []Measurement{round(500, 0), round(800, 1), round(500, 0)}},
		"| drain | 100/s | 80/s | 0.80× |", "| ≤900 MB | 800 MB | met |", "| elections | ≤0 | 1 | **missed** |")
}

func TestTables_doNotCreditFewCoresAtARateThatWasNotReached(t *testing.T) {
	expect(t, &File{Measurements: []Measurement{measured("steady-200", system.Replicas, figures{scenario.Rate: 100, scenario.Cores: 0.3})}},
		"| 0.300 cores, **100/s** | **missed** |")
}

func TestTables_takeTheLineForTLSFromHTTPClients(t *testing.T) {
	expect(t, &File{Measurements: []Measurement{
		rate("tls-key", system.Replicas, 900), rate("tls-key", system.ReplicasHTTP, 120), rate("tls-key", system.NATS3, 100),
	}}, "| – | 120/s | 100/s | – | ≥1.3× NATS | **1.20×** | **missed** |")
}
