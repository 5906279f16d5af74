package system

import (
	"context"
	"time"
)

// requireKeys gives all nodes one root key, so that they refuse calls without a key.
func (s *SwitchyardServer) requireKeys(ctx context.Context) error {
	first := s.cluster[0]
	if err := first.RequireKey(ctx); err != nil {
		return err
	}
	s.cluster.Set("ACCESS_ROOT_KEY_FILE=" + setting(first, "ACCESS_ROOT_KEY_FILE"))
	s.rootKey = first.Key
	return nil
}

// addClientKey creates the key of producers and workers. Like an application's, it is in the store and has few rights.
func (s *SwitchyardServer) addClientKey(ctx context.Context) (err error) {
	args := []string{"access", "key", "add", "bench", "--can", "add,work"}
	if s.env.TLS != nil {
		args = append(args, "--ca", s.env.TLS.Cert)
	}
	s.clientKey, err = s.cluster[0].Run(ctx, args...)
	if err != nil {
		return err
	}
	time.Sleep(time.Second) // until all nodes have read it
	return nil
}
