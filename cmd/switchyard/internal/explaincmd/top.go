package explaincmd

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
)

// top is one run of the command.
type top struct {
	*cli.App
	conn                *cli.Conn
	prefix              string
	limit               int
	interval, lateAfter time.Duration
	once, follow        bool
}

func NewTopCommand(a *cli.App) *cobra.Command {
	t := &top{App: a}
	c := &cobra.Command{
		Use:   "top [PREFIX]",
		Short: "Watch queues, with the ones that are behind on top",
		Long: `Show the queues of a namespace, or those that begin with PREFIX: how long the
oldest ready task has waited, now and over the last hour, and why. Queues that
are behind come first, then failing ones, then the busiest. WORKERS includes the
autoscaling target if it differs from the current number.

In a terminal, the list refreshes until you press q. Otherwise it is printed
once, unless you pass --follow.`,
		Example: `  switchyard top
  switchyard top mail- --late-after 10s
  switchyard top --follow --interval 1m -o json`,
		Args: cli.OptionalArg("PREFIX"),
		RunE: func(c *cobra.Command, args []string) error {
			switch {
			case t.interval < 500*time.Millisecond:
				return cli.Usagef("--interval must be at least 500ms, not %v", t.interval)
			case t.limit < 0 || t.limit > api.ListedHistories:
				return cli.Usagef("--limit must be between 1 and %d, not %d", api.ListedHistories, t.limit)
			case t.once && t.follow:
				return cli.Usagef("--once and --follow cannot be combined")
			}
			if len(args) > 0 {
				t.prefix = args[0]
			}
			ctx, _, stop := cli.Interrupts(c.Context())
			defer stop()
			return a.WithConn(func(conn *cli.Conn) error {
				t.conn = conn
				if out, ok := a.Stdout.(*os.File); ok && cli.IsTerminal(out) && !a.JSON() && !t.once && !t.follow && a.Getenv("TERM") != "dumb" {
					return t.live(ctx, out)
				}
				return t.print(ctx)
			})
		},
	}
	c.Flags().DurationVar(&t.interval, "interval", 2*time.Second, "refresh interval")
	c.Flags().IntVar(&t.limit, "limit", 0, "show at most `N` queues, up to 100; by default as many as fit in the terminal, or 20")
	c.Flags().BoolVar(&t.once, "once", false, "print the list once, even in a terminal")
	c.Flags().BoolVar(&t.follow, "follow", false, "print the list at every interval; with -o json, one list per line")
	addLateAfter(c, &t.lateAfter)
	return c
}

func (t *top) fetch(ctx context.Context, limit int) (*v1.ListQueueHistoriesResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, t.Timeout)
	defer cancel()
	return t.conn.Queues.ListQueueHistories(ctx, &v1.ListQueueHistoriesRequest{
		Namespace: t.Namespace, Prefix: t.prefix, Limit: int32(limit), LateAfter: durationpb.New(t.lateAfter),
	})
}

type topView struct {
	Time   time.Time        `json:"time"`
	Queues []queueTrendView `json:"queues"`
	More   bool             `json:"more"`
}

// print writes the list once, or at each interval.
func (t *top) print(ctx context.Context) error {
	ticker := time.NewTicker(t.interval)
	defer ticker.Stop()
	for first := true; ; first = false {
		list, err := t.fetch(ctx, t.limit)
		switch {
		case err == nil:
			err = t.printList(list, first)
		case ctx.Err() != nil && t.follow:
			return nil
		case !first && t.transient(err):
			_, why := t.Explain(err)
			_, err = fmt.Fprintln(t.Stderr, why)
		}
		if err != nil || !t.follow {
			return err
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// transient reports whether an error may go away, in which case top keeps trying.
func (t *top) transient(err error) bool {
	code, _ := t.Explain(err)
	return code == cli.ExitUnavailable
}

func (t *top) printList(list *v1.ListQueueHistoriesResponse, first bool) error {
	now := time.Now()
	if !t.JSON() {
		if !first {
			fmt.Fprintln(t.Stdout)
		}
		_, err := fmt.Fprintln(t.Stdout, strings.Join(board{namespace: t.Namespace, now: now}.lines(list), "\n"))
		return err
	}
	view := topView{Time: now.UTC(), Queues: []queueTrendView{}, More: list.GetMore()}
	for _, q := range list.GetQueues() {
		v := viewQueueTrend(q.GetQueue(), q.GetExplanation(), q.GetMinutes())
		v.Error = q.GetError()
		view.Queues = append(view.Queues, v)
	}
	if !t.follow {
		return t.PrintJSON(view)
	}
	return cli.WriteJSONLine(t.Stdout, view)
}

const (
	// enterScreen switches to the alternate screen, hides the cursor and turns off the wrapping of long lines.
	enterScreen = "\x1b[?1049h\x1b[?25l\x1b[?7l"
	leaveScreen = "\x1b[?7h\x1b[?25h\x1b[?1049l"
)

// live keeps the list on the screen until the user quits.
func (t *top) live(ctx context.Context, out *os.File) error {
	b := board{namespace: t.Namespace, colour: t.Getenv("NO_COLOR") == "", hint: "press Ctrl-C to quit"}
	measure := func() (limit int) {
		if b.width, b.height, _ = term.GetSize(int(out.Fd())); b.width <= 0 || b.height <= 0 {
			b.width, b.height = 80, 24
		}
		if t.limit > 0 {
			return t.limit
		}
		return min(max(b.height-boardFrame, 1), api.ListedHistories)
	}
	// A wrong address or key is an ordinary error, and stays on the screen.
	list, err := t.fetch(ctx, measure())
	if err != nil {
		return err
	}
	ctx, quit := context.WithCancel(ctx)
	defer quit()
	if in, ok := t.Stdin.(*os.File); ok && cli.IsTerminal(in) {
		if before, err := term.MakeRaw(int(in.Fd())); err == nil {
			defer term.Restore(int(in.Fd()), before)
			b.hint = "press q to quit"
			go awaitQuit(in, quit)
		}
	}
	fmt.Fprint(out, enterScreen)
	defer fmt.Fprint(out, leaveScreen)

	ticker := time.NewTicker(t.interval)
	defer ticker.Stop()
	for b.now = time.Now(); ; {
		// Writing over the old lines, instead of clearing the screen first, avoids flicker.
		if _, err := fmt.Fprint(out, "\x1b[H"+strings.Join(b.lines(list), "\x1b[K\r\n")+"\x1b[J"); err != nil {
			return err
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return nil
		}
		switch next, err := t.fetch(ctx, measure()); {
		case ctx.Err() != nil:
			return nil
		case err == nil:
			list, b.now, b.problem = next, time.Now(), ""
		case t.transient(err):
			_, b.problem = t.Explain(err)
		default:
			return err
		}
	}
}

// awaitQuit calls quit when the user presses q or Ctrl-C, which a raw terminal does not turn into a signal.
func awaitQuit(in io.Reader, quit func()) {
	defer quit()
	for key := make([]byte, 1); ; {
		if _, err := in.Read(key); err != nil || strings.ContainsAny(string(key), "qQ\x03\x04") {
			return
		}
	}
}
