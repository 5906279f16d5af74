package system

import (
	"context"
	"fmt"
	"math"
	"os"
	"time"

	"golang.org/x/sync/errgroup"
)

// Record saves a page of /debug/pprof from all nodes at once, as PREFIX-n1.EXTENSION and so on. It needs Env.Pprof.
func (s *SwitchyardServer) Record(ctx context.Context, page string, length time.Duration, prefix, extension string) error {
	g, ctx := errgroup.WithContext(ctx)
	for i, n := range s.cluster {
		g.Go(func() error {
			addr := n.Addr
			if n.Args[0] != "dev" {
				addr = setting(n, "ADMIN_LISTEN")
			}
			c, err := dialHTTP(ctx, addr, s.env.TLS)
			if err != nil {
				return err
			}
			b, err := c.do("GET", fmt.Sprintf("/debug/pprof/%s?seconds=%.0f", page, math.Ceil(length.Seconds())), nil)
			if err != nil {
				return err
			}
			return os.WriteFile(fmt.Sprintf("%s-n%d.%s", prefix, i+1, extension), b, 0o644)
		})
	}
	return g.Wait()
}
