package shard

import "context"

type patientKey struct{}

// Patient marks reads that come by the thousand and whose callers expect to wait. They get only a part of another member's
// views, so that other reads do not queue behind them. Such a view must not open another.
func Patient(ctx context.Context) context.Context { return context.WithValue(ctx, patientKey{}, true) }

// IsPatient reports whether ctx comes from Patient.
func IsPatient(ctx context.Context) bool { return ctx.Value(patientKey{}) != nil }
