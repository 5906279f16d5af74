package named

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/limits/arbiter"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/limitrow"
)

const (
	// configTime is for how long a node checks costs against the settings that it has read. It reads them again before it refuses one.
	configTime = int64(time.Second)
	// maxConfigs bounds the limits of which it remembers them.
	maxConfigs = 1000
)

// configs has the terms of the limits that costs were checked against lately.
type configs struct {
	mu     sync.Mutex
	byName map[name]readTerms
}

type readTerms struct {
	terms *v1.LimitTerms // nil if the limit does not exist
	at    int64
}

func (c *configs) get(n name) readTerms {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.byName[n]
}

func (c *configs) set(n name, read readTerms) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byName == nil || len(c.byName) >= maxConfigs {
		c.byName = map[name]readTerms{}
	}
	c.byName[n] = read
}

// CostChecker checks costs against one limit, and reads its settings at most once.
type CostChecker struct {
	svc   *Service
	name  name
	read  readTerms
	fresh bool
}

// CheckerOf returns that of a limit. It belongs to one call.
func (svc *Service) CheckerOf(namespace, limit string) *CostChecker {
	n := name{namespace: namespace, limit: limit}
	return &CostChecker{svc: svc, name: n, read: svc.configs.get(n)}
}

// Check returns a refusal if a cost names a rate that the limit lacks. With mustFit, it also does for one that exceeds a rate's amount.
// A limit that does not exist refuses nothing, since its tasks wait for it.
func (c *CostChecker) Check(ctx context.Context, cost map[string]float64, mustFit bool) (refusal, err error) {
	if len(cost) == 0 {
		return nil, nil
	}
	refusal = c.judge(cost, mustFit)
	if c.fresh || (refusal == nil && c.read.at != 0 && c.svc.Monotonic()-c.read.at < configTime) {
		return refusal, nil
	}
	now := c.svc.Monotonic()
	row, err := limitrow.Table{Store: c.svc.Queues, Namespace: c.name.namespace}.Get(ctx, c.name.limit)
	if err != nil {
		return nil, err
	}
	c.fresh = true
	c.read = readTerms{at: now}
	if row.GetLimit() != nil {
		c.read.terms = arbiter.TermsOf(row.GetLimit().GetConfig(), 1)
	}
	c.svc.configs.set(c.name, c.read)
	return c.judge(cost, mustFit), nil
}

func (c *CostChecker) judge(cost map[string]float64, mustFit bool) error {
	terms := c.read.terms
	if terms == nil {
		return nil
	}
	details := map[string]string{"field": "cost", "limit_name": c.name.limit}
	for _, rate := range slices.Sorted(maps.Keys(cost)) {
		switch at := slices.Index(terms.Rates, rate); {
		case len(terms.Rates) == 0:
			return reason.New(codes.InvalidArgument, reason.InvalidCost, details, "the cost names the rate %q, but limit %q has no rates", rate, c.name.limit)
		case at < 0:
			return reason.New(codes.InvalidArgument, reason.InvalidCost, details,
				"the cost names the rate %q, but limit %q has only %s", rate, c.name.limit, strings.Join(terms.Rates, ", "))
		case mustFit && cost[rate] > terms.Amounts[at]:
			return reason.New(codes.InvalidArgument, reason.InvalidCost, details,
				"a cost of %.15g %s can never fit into limit %q, which allows %.15g; split the work, or raise the limit", cost[rate], rate, c.name.limit, terms.Amounts[at])
		}
	}
	return nil
}
