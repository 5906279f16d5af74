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

func TestTables_compareFullTasksWithBareOnes(t *testing.T) {
	expect(t, &File{Measurements: []Measurement{
		rate("add-64", system.Replicas, 100), rate("add-full", system.Replicas, 90), rate("fleet-full", system.Replicas, 10),
		backlogOf("backlog", 1e6, 400, 300, 200), backlogOf("backlog-full", 1e6, 200, 180, 50),
	}},
		"| 64 adders | 100/s | 90/s | 0.90× |",
		"kept | – | 10/s | – |",
		"empty queue | 400/s | 200/s | 0.50× |",
		"1,000,000 waiting | 300/s | 180/s | 0.60× |",
		"| drain of 1,000,000 | 200/s | 50/s | 0.25× |",
	)
}

func TestTables_showALargeBacklogByItsWorstRound(t *testing.T) {
	round := func(peak, elections float64) Measurement {
		return measured("large-backlog", system.Replicas, figures{
			scenario.Size: 1e7, scenario.BudgetMB: 900, scenario.PeakMB: peak, scenario.Elections: elections,
			scenario.Rate.In(scenario.AtTenth(scenario.Drain)): 100, scenario.Rate.In(scenario.Drain): 80,
		})
	}
	expect(t, &File{Measurements: []Measurement{round(500, 0), round(800, 1), round(500, 0)}},
		"| drain | 100/s | 80/s | 0.80× |", "of a node | 800 MB |", "| elections | 1 |")
}

func TestTables_showCoresWithTheRateThatWasReached(t *testing.T) {
	expect(t, &File{Measurements: []Measurement{measured("steady-200", system.Replicas, figures{scenario.Rate: 100, scenario.Cores: 0.3})}},
		"| 100/s | 0.300 cores |")
}

func TestTables_takeTheLineForTLSFromHTTPClients(t *testing.T) {
	expect(t, &File{Measurements: []Measurement{
		rate("tls-key", system.Replicas, 900), rate("tls-key", system.ReplicasHTTP, 120), rate("tls-key", system.NATS3, 100),
	}}, "API key | 120/s | 100/s |")
}
