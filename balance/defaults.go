package balance

import (
	"fmt"
	"strings"
)

// DefaultConfig selects power of two choices and LeastLoaded, with failure accrual and fail-fast. Start with it, and change
// what you need. A health check that you then remove causes no warning.
func DefaultConfig() Config {
	return Config{Policy: P2C{}, Accrual: DefaultFailureAccrual(), FailFast: &FailFast{}, preset: true}
}

// Warnings describes what the configuration turns off without saying so, and its fields that have no effect. New logs them.
func (c Config) Warnings() (all []string) {
	var off []string
	if c.Accrual == nil {
		off = append(off, "Accrual")
	}
	if c.FailFast == nil {
		off = append(off, "FailFast")
	}
	if len(off) > 0 && !c.preset {
		all = append(all, fmt.Sprintf("balance: the config turns off the health checks %s, so broken servers keep getting requests; "+
			"start from balance.DefaultConfig()", strings.Join(off, " and ")))
	}
	_, turns := c.Policy.(RoundRobin)
	_, heap := c.Policy.(Heap)
	if turns && c.Load != LeastLoaded {
		all = append(all, "balance: Load has no effect with RoundRobin")
	}
	if c.Decay != 0 && (turns || (c.Load != PeakEWMA && c.SuccessBias == 0)) {
		all = append(all, "balance: Decay has no effect with RoundRobin, or without PeakEWMA or SuccessBias")
	}
	if (turns || heap) && c.Panic != PanicDefault {
		all = append(all, "balance: Panic has no effect with Heap or RoundRobin")
	}
	if (turns || heap) && c.SuccessBias != 0 {
		all = append(all, "balance: SuccessBias has no effect with Heap or RoundRobin")
	}
	return all
}
