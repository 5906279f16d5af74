package convert

import (
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/limits/asks"
)

// LimitQuestion converts a partition's question to its limit.
func LimitQuestion(m *asks.Question) *v1.AskLimitRequest {
	if m == nil {
		return nil
	}
	return &v1.AskLimitRequest{
		Namespace:   m.Namespace,
		Limit:       m.Limit,
		Asker:       limitAsker(m.Asker),
		Uid:         m.UID,
		RangeId:     m.RangeID,
		Serial:      m.Serial,
		Answered:    m.Answered,
		Unused:      m.Unused,
		Running:     m.Running,
		Corrections: convertEach(m.Corrections, limitCorrection),
		Outcomes:    convertEach(m.Outcomes, limitOutcome),
		Version:     m.Version,
		Wants:       convertEach(m.Wants, limitWant),
		Room:        m.Room,
	}
}

func limitAsker(m *asks.Asker) *v1.LimitAsker {
	if m == nil {
		return nil
	}
	return &v1.LimitAsker{
		Queue:        m.Queue,
		Partition:    m.Partition,
		StickyWorker: m.StickyWorker,
	}
}

func limitWant(m *asks.Want) *v1.LimitWant {
	if m == nil {
		return nil
	}
	return &v1.LimitWant{
		Flow:      limitFlow(m.Flow),
		ReadyAt:   m.ReadyAt,
		Tasks:     m.Tasks,
		Costs:     m.Costs,
		Patience:  m.Patience,
		Candidate: limitCandidate(m.Candidate),
		Joined:    convertEach(m.Joined, limitJoined),
	}
}

func limitJoined(m *asks.Joined) *v1.LimitWant_Joined {
	return &v1.LimitWant_Joined{Flow: limitFlow(m.Flow), Tasks: m.Tasks}
}

func limitFlow(m *asks.Flow) *v1.LimitFlow {
	if m == nil {
		return nil
	}
	return &v1.LimitFlow{
		Priority:    m.Priority,
		FairnessKey: m.FairnessKey,
		Weight:      m.Weight,
	}
}

func limitCandidate(m *asks.Candidate) *v1.LimitCandidate {
	if m == nil {
		return nil
	}
	return &v1.LimitCandidate{
		Id:          m.ID,
		Kind:        m.Kind,
		Age:         m.Age,
		Retry:       m.Retry,
		LastAttempt: m.LastAttempt,
		Newest:      m.Newest,
	}
}

func limitCorrection(m *asks.Correction) *v1.LimitCorrection {
	if m == nil {
		return nil
	}
	return &v1.LimitCorrection{
		Flow: limitFlow(m.Flow),
		More: m.More,
		Age:  m.Age,
	}
}

func limitOutcome(m *asks.Outcome) *v1.LimitOutcome {
	if m == nil {
		return nil
	}
	return &v1.LimitOutcome{
		Epoch:     m.Epoch,
		Probe:     m.Probe,
		Took:      m.Took,
		Successes: m.Successes,
		Failed:    limitCandidate(m.Failed),
	}
}

// LimitAnswer converts the answer, which may be nil.
func LimitAnswer(m *v1.AskLimitResponse) *asks.Answer {
	if m == nil {
		return nil
	}
	return &asks.Answer{
		Terms:        limitTerms(m.Terms),
		Grants:       convertEach(m.Grants, limitGrant),
		Refused:      m.Refused,
		Wait:         m.Wait,
		Epoch:        m.Epoch,
		Probing:      m.Probing,
		Recovering:   m.Recovering,
		Run:          m.Run,
		FirstRun:     m.FirstRun,
		RecoveredRun: m.RecoveredRun,
	}
}

func limitTerms(m *v1.LimitTerms) *asks.Terms {
	if m == nil {
		return nil
	}
	return &asks.Terms{
		Version:        m.Version,
		Rates:          m.Rates,
		Amounts:        m.Amounts,
		Breaker:        m.Breaker,
		HasConcurrency: m.HasConcurrency,
	}
}

func limitGrant(m *v1.AskLimitResponse_Grant) *asks.Grant {
	if m == nil {
		return nil
	}
	return &asks.Grant{
		Want:  m.Want,
		Tasks: m.Tasks,
		Probe: m.Probe,
	}
}

func convertEach[A, B any](all []A, convert func(A) B) (converted []B) {
	for _, one := range all {
		converted = append(converted, convert(one))
	}
	return converted
}
