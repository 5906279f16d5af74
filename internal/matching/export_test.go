package matching

import (
	"context"

	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/runner"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

var NewPoll = newPoll

func (e *Engine) EnterPoll(id string, r *runner.Runner, p *partition.Poll, submit func() error) error {
	return e.polls.enter(id, r, p, submit)
}

func (e *Engine) WhyLost(ctx context.Context, r background.Partition, tokens []routing.Token) ([]error, error) {
	return e.whyLost(ctx, r, tokens)
}

func (e *Engine) ForgetSticky(ctx context.Context, home routing.Partition) { e.forgetSticky(ctx, home) }
