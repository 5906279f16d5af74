package errclass

import (
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/api/reason"
)

// Transient says whether the same call may succeed soon without anybody acting.
// Whether the failed one took effect is not known.
func Transient(err error) bool {
	if err == nil {
		return false
	}
	if OverQuota(err) {
		return reason.RetryAfter(err) > 0
	}
	var e *reason.Error
	if errors.As(err, &e) {
		return transientReason(e.Code(), e.Reason())
	}
	s, ok := status.FromError(err)
	if !ok {
		return false
	}
	if s.Code() == codes.ResourceExhausted && len(s.Details()) == 0 {
		return false // gRPC's own: a message over the size limit stays so
	}
	return transientReason(s.Code(), reason.Of(err))
}

func transientReason(code codes.Code, r string) bool {
	if r == reason.StorageFailed {
		return false // an operator has to act
	}
	return code == codes.Unavailable || reason.Retryable(r)
}

// WorthResending is Transient for what a worker reports. That also waits for a store that has failed, since another node may
// take it a moment later.
func WorthResending(err error) bool { return Transient(err) || reason.Of(err) == reason.StorageFailed }

// OverQuota says whether a quota of the namespace refused the call.
func OverQuota(err error) bool { return reason.Of(err) == reason.QuotaExceeded }

// RefusedForNow says whether a call had no effect and may succeed soon.
func RefusedForNow(err error) bool {
	return reason.Retryable(reason.Of(err)) || (OverQuota(err) && Transient(err))
}

// FullDisk says whether the server refused tasks because its disks are full.
func FullDisk(err error) bool {
	return reason.Of(err) == reason.DiskFull
}

// Outage reports whether the servers refuse writes until an operator acts.
func Outage(err error) bool {
	r := reason.Of(err)
	return r == reason.NoMajority || r == reason.WritesBlocked
}

// PastTries is what the earlier tries of a call have found out. The last try often says the least,
// because the deadline cuts it short.
type PastTries struct {
	outage error
	Unsure bool // one of them may have taken effect
}

// Note takes the error of a try that is followed by another.
func (p *PastTries) Note(err error) {
	if Outage(err) {
		p.outage = err
	} else if !RefusedForNow(err) {
		p.Unsure = true
	}
}

// Explain returns the error of a call whose last try ended with err.
func (p *PastTries) Explain(err error) error {
	e := reason.From(err)
	switch {
	case Outage(err), OverQuota(err):
		if p.Unsure {
			return reason.Uncertain(err)
		}
	case p.outage != nil && (e.Code() == codes.DeadlineExceeded || e.Code() == codes.Unavailable):
		return reason.New(e.Code(), e.Reason(), e.Meta(), "%v; the last try: %s", reason.From(p.outage), e.Message())
	}
	return err
}
