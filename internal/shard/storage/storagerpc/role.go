package storagerpc

import "github.com/switchyard-dev/switchyard/internal/shard/engine"

// role returns the master, its term and its group, as this member knows them.
func (s *Server) role() (master string, term uint64, group string) {
	st := s.storage.Status()
	switch {
	case st.State == engine.Master:
		return s.opts.Member, st.Term, st.Group
	case st.Master == st.Member:
		return "", st.Term, st.Group // the engine names this member, but it is not ready yet, or no longer the master
	}
	return st.Master, st.Term, st.Group
}
