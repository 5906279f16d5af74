package pgtest

import (
	"fmt"
	"strings"
)

// Standby starts a copy of the server that follows it; dir is as for Start. Commits wait for a synchronous standby, of
// which a server has at most one.
func (s *Server) Standby(dir string, synchronous bool) (*Server, error) {
	h, err := newHome(dir)
	if err != nil {
		return nil, err
	}
	b := &Server{home: h, password: s.password, primary: s}
	if err := b.follow(synchronous); err != nil {
		b.Close()
		return nil, err
	}
	s.closers = append(s.closers, b.Close)
	return b, nil
}

func (s *Server) follow(synchronous bool) error {
	if err := s.run("pg_basebackup", "-d", s.primary.AdminURL(), "-D", "data", "-c", "fast", "--no-sync"); err != nil {
		return err
	}
	// The first would bring along what the primary knows of its own standbys.
	for _, file := range []string{"data/postgresql.auto.conf", "data/standby.signal"} {
		if err := s.write(file, ""); err != nil {
			return err
		}
	}
	if err := s.Restart(); err != nil {
		return err
	}
	if err := s.CatchUp(); err != nil || !synchronous {
		return err
	}
	if err := s.primary.Set("synchronous_standby_names", s.name()); err != nil {
		return err
	}
	return s.primary.await(s.primary.AdminURL(), "select count(*) > 0 from pg_stat_replication where sync_state = 'sync' and application_name = '"+s.name()+"'")
}

func (s *Server) name() string { return "standby_" + s.port() }

// Set changes a setting of the running server. Open connections notice it a moment later.
func (s *Server) Set(name, value string) error {
	return Exec(s.AdminURL(), fmt.Sprintf("alter system set %s = '%s'", name, strings.ReplaceAll(value, "'", "''")), "select pg_reload_conf()")
}

// Lag makes a standby receive no more WAL. If it is synchronous, commits on the primary wait from now on.
func (s *Server) Lag() error {
	if err := s.Set("primary_conninfo", ""); err != nil {
		return err
	}
	return s.await(s.AdminURL(), "select count(*) = 0 from pg_stat_activity where backend_type = 'walreceiver'")
}

// CatchUp ends the lag, and waits until the standby has applied what the primary has now.
func (s *Server) CatchUp() error {
	var position string
	if err := Query(s.primary.AdminURL(), "select pg_current_wal_flush_lsn()::text", &position); err != nil {
		return err
	}
	if err := s.Set("primary_conninfo", s.primary.AdminURL()+"&application_name="+s.name()); err != nil {
		return err
	}
	return s.await(s.AdminURL(), "select count(*) > 0 and pg_last_wal_replay_lsn() >= '"+position+"' from pg_stat_wal_receiver where status = 'streaming'")
}

// Promote makes a standby a primary, with the WAL that it has received. It leaves the old primary alone.
func (s *Server) Promote() error {
	if err := Exec(s.AdminURL(), "select pg_promote(false)"); err != nil {
		return err
	}
	return s.await(s.AdminURL(), "select not pg_is_in_recovery()")
}

// Failover returns a URL that leads to the first of the servers that accepts writes.
func Failover(servers ...*Server) string {
	var hosts []string
	for _, s := range servers {
		hosts = append(hosts, s.addr)
	}
	return address(Role, servers[0].password, strings.Join(hosts, ","), Role) + "&target_session_attrs=read-write"
}
