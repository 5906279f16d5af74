package main

import (
	"context"
	"encoding/json"
)

// record makes something happen in the outside world. With an idempotency key, it happens only once.
func (s *shop) record(ctx context.Context, effect, subject string, detail any, key string) error {
	encoded, err := json.Marshal(detail)
	if err != nil {
		return err
	}
	_, err = s.db.Exec(ctx, "SELECT record_effect($1, $2, $3, nullif($4, ''))", effect, subject, encoded, key)
	return err
}

// effectsOn returns what has happened to a subject.
func (s *shop) effectsOn(ctx context.Context, subject string) (effects []string, err error) {
	err = s.db.QueryRow(ctx, "SELECT array(SELECT effect FROM ledger WHERE subject = $1)", subject).Scan(&effects)
	return effects, err
}
