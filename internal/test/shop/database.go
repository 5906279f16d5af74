package shop

import (
	"context"
	"errors"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
)

func (s *Shop) createDatabase(withStandby bool) error {
	schema, err := s.code.shared("schema.sql")
	if err != nil {
		return err
	}
	outbox, err := s.cluster.Operate("outbox", "sql")
	if err != nil {
		return err
	}
	s.Database, err = pgtest.Start("")
	if err != nil {
		return err
	}
	s.releases = append(s.releases, s.Database.Close)
	if err := pgtest.Exec(s.Database.URL(), outbox, schema); err != nil || !withStandby {
		return err
	}
	s.standby, err = s.Database.Standby("", false)
	return err
}

// outboxURL names all hosts of the database.
func (s *Shop) outboxURL() string {
	if s.standby == nil {
		return s.Database.URL()
	}
	return pgtest.Failover(s.Database, s.standby)
}

// SwitchOver makes the database read-only and promotes its standby. The application is restarted with the new address, since the
// ledger stands for services that a switchover would not interrupt. The relay and push go on, and have to cope by themselves.
func (s *Shop) SwitchOver(ctx context.Context) error {
	application := []*Part{s.Web, s.Worker, s.Endpoint}
	for _, p := range application {
		if err := p.Stop(); err != nil {
			return err
		}
	}
	if err := errors.Join(s.Database.Set("default_transaction_read_only", "on"), s.standby.CatchUp(), s.standby.Promote()); err != nil {
		return err
	}
	s.Database = s.standby
	s.standby = nil
	for _, p := range slices.Backward(application) {
		p.env = append(p.env, "DATABASE_URL="+s.Database.URL())
		if err := p.Start(ctx); err != nil {
			return err
		}
	}
	return nil
}

// BackdateOutbox makes the waiting rows a day older, and returns their number.
func (s *Shop) BackdateOutbox() (rows int, err error) {
	err = pgtest.Query(s.Database.URL(), `WITH changed AS (UPDATE switchyard_outbox.tasks SET created_at = created_at - interval '1 day' RETURNING 1)
		SELECT count(*) FROM changed`, &rows)
	return rows, err
}
