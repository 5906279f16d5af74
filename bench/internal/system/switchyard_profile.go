package system

import (
	"context"
	"fmt"
	"math"
	"os"
	"time"

	"golang.org/x/sync/errgroup"
)

// Record saves a page of /debug/pprof from all nodes at once, as PREFIX-n1.EXTENSION and so on. Of a replica set with
// several members, it also saves the master's as PREFIX-master.EXTENSION. It needs Env.Pprof.
func (s *SwitchyardServer) Record(ctx context.Context, page string, length time.Duration, prefix, extension string) error {
	g, ctx := errgroup.WithContext(ctx)
	for i, n := range s.cluster {
		g.Go(func() error {
			b, err := s.adminPage(ctx, n, fmt.Sprintf("/debug/pprof/%s?seconds=%.0f", page, math.Ceil(length.Seconds())))
			if err != nil {
				return err
			}
			err = os.WriteFile(fmt.Sprintf("%s-n%d.%s", prefix, i+1, extension), b, 0o644)
			if err != nil || s.form.layout.Members <= 1 {
				return err
			}
			master, err := s.metric(ctx, n, "switchyard_store_master")
			if err != nil || master == 0 {
				return err
			}
			return os.WriteFile(prefix+"-master."+extension, b, 0o644)
		})
	}
	return g.Wait()
}
