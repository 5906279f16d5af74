package pgtest

import (
	"os"
	"path/filepath"
	"regexp"
)

// unportable matches the lines of a dump that psql and PostgreSQL know only from some version on.
var unportable = regexp.MustCompile(`(?m)^(\\(un)?restrict|SET transaction_timeout) .*\n`)

// Dump returns the server's database as SQL, from pg_dump.
func (s *Server) Dump() ([]byte, error) {
	if err := s.run("pg_dump", "--no-owner", "--file", "dump.sql", s.URL()); err != nil {
		return nil, err
	}
	dump, err := os.ReadFile(filepath.Join(s.dir, "dump.sql"))
	return unportable.ReplaceAll(dump, nil), err
}

// Load runs what Dump has returned.
func (s *Server) Load(dump []byte) error {
	if err := s.write("dump.sql", string(dump)); err != nil {
		return err
	}
	return s.run("psql", "--no-psqlrc", "--set", "ON_ERROR_STOP=1", "--file", "dump.sql", s.URL())
}
