package queuefile

import (
	"cmp"
	"regexp"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
)

// The server cannot check a limit without putting it. So the rules are repeated here, for a file with an error to change nothing.

// Limit is a limit that a file declares.
type Limit struct {
	Name   string
	Config *v1.LimitConfig
	Line   int
}

const limitsKey = "limits"

// limitKeys have the names of the flags of "limit set".
var limitKeys = []key[*v1.LimitConfig]{
	{"rate", []string{"rates"}, eachEntry(readRates), writeRates},
	single[*v1.LimitConfig]("concurrency", "concurrency", limit),
	single[*v1.LimitConfig]("breaker", "breaker", flag),
}

var rateName = regexp.MustCompile(`^[A-Za-z0-9._~-]+$`)

func (f *File) readLimits(section entry) error {
	limits, err := section.mapping()
	if len(limits) > api.MaxLimits {
		return section.wrong("has %d entries, but a namespace can have at most %d", len(limits), api.MaxLimits)
	}
	for i := 0; i < len(limits) && err == nil; i++ {
		err = f.readLimit(limits[i])
	}
	return err
}

func (f *File) readLimit(head entry) error {
	entries, err := head.mapping()
	if err != nil {
		return err
	}
	c := &v1.LimitConfig{}
	if _, err := readKeys(c, limitKeys, head, entries, "limit set"); err != nil {
		return err
	}
	switch {
	case len(c.Rates) == 0 && c.Concurrency == nil && !c.Breaker:
		return head.wrong("would limit nothing; give it a rate, a concurrency or a breaker")
	case len(c.Rates) > api.MaxLimitRates:
		return head.wrong("has %d rates, but at most %d are allowed", len(c.Rates), api.MaxLimitRates)
	case c.GetConcurrency() < 0:
		return head.wrong("has a negative concurrency")
	}
	f.Limits = append(f.Limits, Limit{Name: head.key, Config: c, Line: head.line})
	return nil
}

// readRates reads the quota of a name, or a list of them for several periods.
func readRates(c *v1.LimitConfig, e entry) error {
	if !rateName.MatchString(e.key) || len(e.key) > api.MaxRateNameBytes {
		return e.wrong("is not the name of a rate; use 1 to %d letters, digits and . _ ~ -", api.MaxRateNameBytes)
	}
	if len(e.items()) == 0 {
		return e.wrong("has no value; write it like 1200/m")
	}
	for _, item := range e.items() {
		rate, err := parsed(item, func(text string) (*v1.LimitRate, error) { return cli.ParseQuota(e.key, text) })
		if err != nil {
			return err
		}
		if slices.ContainsFunc(c.Rates, func(other *v1.LimitRate) bool { return compareRates(rate, other) == 0 }) {
			return item.wrong("has two amounts for the same period")
		}
		c.Rates = append(c.Rates, rate)
	}
	return nil
}

func compareRates(a, b *v1.LimitRate) int {
	return cmp.Or(cmp.Compare(a.GetName(), b.GetName()), cmp.Compare(a.GetPer().AsDuration(), b.GetPer().AsDuration()))
}

// writeRates sorts them, so that their order is no difference.
func writeRates(c *v1.LimitConfig) *yaml.Node {
	var names []string
	quotas := map[string][]*yaml.Node{}
	for _, rate := range slices.SortedFunc(slices.Values(c.GetRates()), compareRates) {
		names = append(names, rate.GetName())
		quotas[rate.GetName()] = append(quotas[rate.GetName()], word(cli.QuotaText(rate)))
	}
	var p pairs
	for _, name := range slices.Compact(names) {
		if all := quotas[name]; len(all) == 1 {
			p.add(name, all[0])
		} else {
			p.add(name, &yaml.Node{Kind: yaml.SequenceNode, Style: yaml.FlowStyle, Content: all})
		}
	}
	return p.orNil()
}

// LimitDifferences returns the keys in which the settings of a limit differ. from may be nil.
func LimitDifferences(from, to *v1.LimitConfig) []Difference {
	return differences(from, to, limitKeys, []string{"rates", "concurrency", "breaker"})
}
