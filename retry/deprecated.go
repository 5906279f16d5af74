package retry

import (
	"errors"
	"fmt"
	"time"
)

// Programs change a preset either through Retry, or through the deprecated MaxRetries and
// RetryWait. So a preset says the same in both ways, and the way that was changed decides.
const presetRetries = 2

var (
	presetWait = DecorrelatedJittered(5*time.Millisecond, 200*time.Millisecond)
	presetRule = Limit(Every(presetWait), presetRetries)
)

// withPresetRetries returns p with the retries of DefaultPolicy.
func (p Policy) withPresetRetries() Policy {
	p.Retry, p.MaxRetries, p.RetryWait, p.preset = presetRule, presetRetries, presetWait, true
	return p
}

// setsRule reports whether the program has set Retry. The comparisons here and below cannot
// panic on a rule or schedule of the program's own, because its type differs from the preset's.
func (p Policy) setsRule() bool {
	if p.preset {
		return p.Retry != presetRule
	}
	return p.Retry != nil
}

// setsDeprecated reports whether the program has set MaxRetries or RetryWait.
func (p Policy) setsDeprecated() bool {
	if p.preset {
		return p.MaxRetries != presetRetries || p.RetryWait != presetWait
	}
	return p.MaxRetries != 0 || p.RetryWait != nil
}

func (p Policy) checkDeprecated() error {
	switch {
	case p.MaxRetries < 0 || p.MaxRetries > maxTries:
		return fmt.Errorf("retry: max retries is %d; it must be between 0 and %d", p.MaxRetries, maxTries)
	case p.setsRule() && p.setsDeprecated():
		return errors.New("retry: the policy sets Retry and also MaxRetries or RetryWait; set only Retry")
	}
	return nil
}

// rule returns the rule for Retryable outcomes, in whichever way it was given.
func (p Policy) rule() Rule {
	switch {
	case !p.setsDeprecated():
		return p.Retry
	case p.MaxRetries == 0:
		return nil
	}
	return Limit(Every(p.RetryWait), p.MaxRetries)
}
