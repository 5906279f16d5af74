package shop

import (
	"fmt"

	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
	"github.com/switchyard-dev/switchyard/internal/test/shop/audit"
)

// Ledger returns all effects, in order.
func (s *Shop) Ledger() (entries []audit.Entry, err error) {
	err = pgtest.Query(s.Database.URL(), "SELECT coalesce(json_agg(ledger ORDER BY seq), '[]') FROM ledger", &entries)
	return entries, err
}

// OutboxIsEmpty reports whether the relay is known to have nothing left to send.
func (s *Shop) OutboxIsEmpty() bool {
	var waiting bool
	err := pgtest.Query(s.Database.URL(), "SELECT EXISTS (SELECT FROM switchyard_outbox.tasks)", &waiting)
	return err == nil && !waiting
}

// Break applies a bad migration, after which every attempt at an effect fails. So the shop's code needs no switch for tests.
func (s *Shop) Break(effect string) error {
	return pgtest.Exec(s.Database.URL(), fmt.Sprintf("ALTER TABLE ledger ADD CONSTRAINT no_%[1]s CHECK (effect <> '%[1]s') NOT VALID", effect))
}

// Repair reverts Break.
func (s *Shop) Repair(effect string) error {
	return pgtest.Exec(s.Database.URL(), "ALTER TABLE ledger DROP CONSTRAINT no_"+effect)
}
