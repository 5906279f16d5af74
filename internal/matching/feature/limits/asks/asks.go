package asks

// Asker is v1.LimitAsker.
type Asker struct {
	Queue        string
	Partition    int32
	StickyWorker string
}

// Terms is v1.LimitTerms.
type Terms struct {
	Version        int64
	Rates          []string
	Amounts        []float64
	Breaker        bool
	HasConcurrency bool
}

// Flow is v1.LimitFlow.
type Flow struct {
	Priority    int32
	FairnessKey []byte
	Weight      float64
}

// Candidate is v1.LimitCandidate.
type Candidate struct {
	ID          []byte
	Kind        []byte
	Age         int64
	Retry       bool
	LastAttempt bool
	Newest      bool
}

// Want is v1.LimitWant.
type Want struct {
	Flow      *Flow
	ReadyAt   int64
	Tasks     int32
	Costs     []float64
	Patience  int64
	Candidate *Candidate
	Joined    []*Joined
}

// Joined is v1.LimitWant_Joined.
type Joined struct {
	Flow  *Flow
	Tasks int32
}

// Correction is v1.LimitCorrection.
type Correction struct {
	Flow *Flow
	More map[string]float64
	Age  int64
}

// Outcome is v1.LimitOutcome.
type Outcome struct {
	Epoch     int64
	Probe     bool
	Took      int64
	Successes int32
	Failed    *Candidate
}

// Question is v1.AskLimitRequest.
type Question struct {
	Namespace   string
	Limit       string
	Asker       *Asker
	UID         uint64
	RangeID     uint64
	Serial      uint64
	Answered    uint64
	Unused      []int32
	Running     int32
	Corrections []*Correction
	Outcomes    []*Outcome
	Version     int64
	Wants       []*Want
	Room        int32
}

// Grant is v1.AskLimitResponse_Grant.
type Grant struct {
	Want  int32
	Tasks int32
	Probe bool
}

// Answer is v1.AskLimitResponse.
type Answer struct {
	Terms        *Terms
	Grants       []*Grant
	Refused      []int32
	Wait         int64
	Epoch        int64
	Probing      bool
	Recovering   bool
	Run          int64
	FirstRun     int64
	RecoveredRun int64
}

// GetVersion may be called on nil.
func (t *Terms) GetVersion() int64 {
	if t == nil {
		return 0
	}
	return t.Version
}

// GetRates may be called on nil.
func (t *Terms) GetRates() []string {
	if t == nil {
		return nil
	}
	return t.Rates
}

// GetAmounts may be called on nil.
func (t *Terms) GetAmounts() []float64 {
	if t == nil {
		return nil
	}
	return t.Amounts
}

// GetBreaker may be called on nil.
func (t *Terms) GetBreaker() bool {
	if t == nil {
		return false
	}
	return t.Breaker
}

// GetHasConcurrency may be called on nil.
func (t *Terms) GetHasConcurrency() bool {
	if t == nil {
		return false
	}
	return t.HasConcurrency
}

// GetEpoch may be called on nil.
func (a *Answer) GetEpoch() int64 {
	if a == nil {
		return 0
	}
	return a.Epoch
}

// GetProbing may be called on nil.
func (a *Answer) GetProbing() bool {
	if a == nil {
		return false
	}
	return a.Probing
}

// GetRecovering may be called on nil.
func (a *Answer) GetRecovering() bool {
	if a == nil {
		return false
	}
	return a.Recovering
}
