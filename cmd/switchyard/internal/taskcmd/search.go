package taskcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

const tooManyQueues = "There are too many queues to read them all; name one."

// taskSearch is one run of "task search".
type taskSearch struct {
	taskList
	queue, text, failedWith string
	total                   atomic.Int64 // how many tasks there are to scan
}

func newTaskSearchCommand(a *cli.App) *cobra.Command {
	s := &taskSearch{}
	c := &cobra.Command{
		Use:        "search [TEXT]",
		SuggestFor: []string{"find", "history", "grep"},
		Short:      "Search all queues, newest task first",
		Long: `List tasks in any state, including those that have ended and are kept, from the
newest to the oldest. Ctrl-C stops a long search.

TEXT is looked for in kinds, keys, unique values, fairness keys, headers, payloads,
results, the errors of attempts and steps, and at the start of IDs. Case and the
spacing of JSON do not matter. Headers, payloads and results are searched and
shown only with the "payloads" right. Encrypted or offloaded values cannot be
searched; standard error says how many there were.

TOOK is the time from a task's first start to its end, or until now.`,
		Example: `  switchyard task search order-17
  switchyard task search ann@example.com --queue mail --added-after yesterday
  switchyard task search --fairness-key acme --no-children
  switchyard task search --failed-with 503 --state completed
  switchyard task search '"customerId": 42' --state completed,cancelled -o json`,
		Args: cli.OptionalArg("TEXT"),
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) > 0 {
				s.text = args[0]
			}
			// These usually come from a shell variable that is not set.
			if (len(args) > 0 && strings.TrimSpace(s.text) == "") || (c.Flags().Changed("queue") && s.queue == "") {
				return cli.UsageOf(c, errors.New("TEXT and --queue must not be empty; leave them out to list all tasks"))
			}
			if c.Flags().Changed("failed-with") && strings.TrimSpace(s.failedWith) == "" {
				return cli.UsageOf(c, errors.New("--failed-with must not be empty; use * for any error"))
			}
			return s.start(a, c)
		},
	}
	s.addFlags(c)
	c.Flags().StringVar(&s.queue, "queue", "", "search only this `QUEUE`")
	c.Flags().StringVar(&s.failedWith, "failed-with", "", "only tasks that have had an error with this `TEXT`, even if they have succeeded since; * for any error")
	c.Flag("state").Usage = stateUsage + " (default: all)"
	return c
}

func (s *taskSearch) start(a *cli.App, c *cobra.Command) error {
	filter, err := s.checkFlags(a)
	if s.reverse || s.payloads || s.jsonl {
		err = errors.New("--reverse, --payloads and --jsonl need a QUEUE")
	}
	if err != nil {
		return cli.UsageOf(c, err)
	}
	if err := a.Require(c.Context(), feature.History, "a search across queues and states"); err != nil {
		return err
	}
	if err := s.filter.Require(c.Context(), a); err != nil {
		return err
	}
	req := &v1.SearchTasksRequest{Namespace: a.Namespace, Queue: s.queue, Filter: filter, Text: s.text}
	if s.failedWith != "" {
		if err := a.Require(c.Context(), feature.FullSearch, "--failed-with"); err != nil {
			return err
		}
		req.FailedWith = &s.failedWith
	}
	ctx, _, stop := cli.Interrupts(c.Context())
	defer stop()
	return a.WithConn(func(conn *cli.Conn) error {
		p := a.StartProgress(s.progress, 500*time.Millisecond, 200*time.Millisecond, s.progressLine)
		last, err := s.printPages(ctx, a, conn, req, p.Beside(a.Stdout))
		p.End()
		s.printSummary(a, last.GetNextPageToken(), err)
		s.printGaps(a, last)
		if err == nil && s.matched.Load() == 0 {
			hintEarlierErrors(a, filter)
		}
		return err
	})
}

func (s *taskSearch) progressLine() string {
	return s.summary() + " of about " + text.Count(max(s.total.Load(), s.scanned.Load()))
}

// printPages follows the tokens up to the limit, and returns the last page.
func (s *taskSearch) printPages(ctx context.Context, a *cli.App, conn *cli.Conn, req *v1.SearchTasksRequest, out io.Writer) (*v1.SearchTasksResponse, error) {
	array := &cli.ArrayWriter{Out: out}
	for {
		req.PageSize = s.pageSize()
		call, cancel := context.WithTimeout(ctx, a.Timeout)
		page, err := conn.Tasks.SearchTasks(call, req)
		cancel()
		if err != nil {
			return nil, err
		}
		if a.JSON() {
			err = s.addViews(array, page.GetTasks())
		} else {
			err = s.printTasks(out, searchColumns, page.GetTasks(), s.searchCells)
		}
		if err != nil {
			return nil, err
		}
		s.total.Store(page.GetTotal())
		s.scanned.Add(page.GetScanned())
		if req.GetText() != "" || req.GetFilter().GetPayloadContains() != "" {
			s.unreadable.Add(page.UnreadablePayloads)
		}
		s.matched.Add(int64(len(page.GetTasks())))
		req.PageToken = page.GetNextPageToken()
		if req.PageToken != "" && s.pageSize() > 0 {
			continue
		}
		if a.JSON() {
			return page, array.Close()
		}
		return page, nil
	}
}

// printGaps says what the search could not see.
func (s *taskSearch) printGaps(a *cli.App, page *v1.SearchTasksResponse) {
	if page.GetMoreQueues() {
		fmt.Fprintln(a.Stderr, tooManyQueues)
	}
	if page.GetPayloadsWithheld() {
		fmt.Fprintln(a.Stderr, `Payloads, headers and results were neither searched nor shown where you lack the "payloads" right.`)
	}
	if page != nil && s.text != "" && !page.GetFullSearch() {
		fmt.Fprintln(a.Stderr, text.NarrowSearch)
	}
	if names := page.GetQueuesKeepingNothing(); len(names) > 0 {
		fmt.Fprintf(a.Stderr, "Ended tasks are not kept in %s. To keep them: %s\n",
			cli.Printable(strings.Join(names, ", "), 200), a.Command("queue update", names[0], "--keep-completed", "7d"))
	}
}

var searchColumns = []string{"ID", "ADDED", "QUEUE", "KIND", "STATE", "TOOK", "UNIQUE", "PAYLOAD", "DETAIL", "FOUND IN"}

func (s *taskSearch) searchCells(t *v1.Task) []string {
	id := cell(t.GetId(), cli.Unlimited)
	if s.quiet {
		return []string{id}
	}
	cells := []string{id, cli.TimeText(cli.ViewTime(t.GetAddedAt())), cell(t.GetQueue(), 40), cell(t.GetKind(), 40), cli.StateName(t.GetState()),
		tookText(cmp.Or(t.GetTotalTime(), t.GetRunTime())), cell(t.GetUnique(), 40), cell(t.GetPayloadExcerpt(), 160), cell(cmp.Or(Headline(t), stepDetail(t, s.now)), 100)}
	if s.text != "" || s.failedWith != "" {
		cells = append(cells, cell(foundText(t), 400))
	}
	return cells
}

// foundText says where a task has the texts of the search.
func foundText(t *v1.Task) string {
	var parts []string
	for _, m := range []*v1.SearchMatch{t.GetTextMatch(), t.GetErrorMatch()} {
		if m != nil {
			parts = append(parts, strings.TrimSuffix(text.Place(m.GetPlace(), m.GetName())+": "+m.GetExcerpt(), ": "))
		}
	}
	return strings.Join(parts, "; ")
}

type matchView struct {
	Place   string `json:"place"`
	Name    string `json:"name,omitempty"`
	Excerpt string `json:"excerpt,omitempty"`
}

func viewMatch(m *v1.SearchMatch) *matchView {
	if m == nil {
		return nil
	}
	return &matchView{m.GetPlace(), m.GetName(), m.GetExcerpt()}
}

func tookText(d *durationpb.Duration) string {
	if d == nil {
		return "-"
	}
	return text.Duration(d.AsDuration())
}
