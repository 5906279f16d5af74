package console

import (
	"context"
	"errors"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/console/show"
)

const (
	// checkTime is how long a browser is kept waiting for a check. Proxies tend to give up after a minute.
	checkTime      = 50 * time.Second
	listedFindings = 100
)

// storeCheck is the data of the page with the result of a check.
type storeCheck struct {
	Findings []storeFinding
	// Errors and Warnings count all findings, listed or not.
	Errors, Warnings int
	// Summary is nil if the time ran out after Checked of ToCheck copies of buckets.
	Summary          *v1.CheckStoreSummary
	Checked, ToCheck uint64
	// Rows says that rows were compared, and Command does the same check.
	Rows    bool
	Command string
}

type storeFinding struct{ *v1.StoreFinding }

// Spans lists the buckets that it is about, or the first of them.
func (f storeFinding) Spans() string {
	const named = 8
	var spans []string
	for _, s := range f.GetBuckets()[:min(len(f.GetBuckets()), named)] {
		text := show.Count(int64(s.GetFirst()))
		if s.GetLast() > s.GetFirst() {
			text += " to " + show.Count(int64(s.GetLast()))
		}
		spans = append(spans, text)
	}
	if len(f.GetBuckets()) > named {
		spans = append(spans, "others")
	}
	return strings.Join(spans, "; ")
}

// Heading is the verdict of the page.
func (c *storeCheck) Heading() string {
	switch {
	case c.Errors > 0:
		return "The check found " + show.Plural(int64(c.Errors), "problem")
	case c.Summary == nil:
		return "The check did not finish"
	case c.Warnings > 0:
		return "The check found no errors and " + show.Plural(int64(c.Warnings), "warning")
	}
	return "The store is healthy"
}

func askCheckStore(r *request) (*question, error) {
	return &question{
		Title: "Check the store?", Button: "Check the store", Back: r.URL("cluster"), Choices: []fact{{"rows", "Also compare the rows of all members"}},
		Text: "The check verifies that all members respond and that every bucket has exactly one owner. It changes nothing. " +
			"Comparing rows makes every member read all its data, which keeps its disk busy. The check ends after " + show.Duration(checkTime) + " at the latest.",
		Again: "Checked the store. The result is not kept.",
	}, r.need("operate")
}

func checkStore(r *request) (*view, error) {
	if !r.console.checking.TryLock() {
		return nil, invalid("another check is running; try again in a minute")
	}
	defer r.console.checking.Unlock()
	c := &storeCheck{Rows: r.Form.Has("rows"), Command: "switchyard shard check" + r.console.opts.Flags}
	ctx, cancel := context.WithTimeout(r.ctx, checkTime)
	defer cancel()
	err := r.console.opts.Node.Stream(ctx, v1.ClusterService_CheckStore_FullMethodName, &v1.CheckStoreRequest{OwnersOnly: !c.Rows}, func(m proto.Message) error {
		resp := m.(*v1.CheckStoreResponse)
		// What the check says after its time has run out is only about that.
		if err := ctx.Err(); err != nil {
			return err
		}
		c.Summary, c.Checked, c.ToCheck = resp.GetSummary(), resp.GetChecked(), resp.GetToCheck()
		for _, f := range resp.GetFindings() {
			if f.GetSeverity() == "error" {
				c.Errors++
			} else {
				c.Warnings++
			}
			if len(c.Findings) < listedFindings {
				c.Findings = append(c.Findings, storeFinding{f})
			}
		}
		return nil
	})
	if err != nil && !errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return nil, err
	}
	return page("check", "Check of the store", c), nil
}

// Cut reports whether there are more findings than the page lists.
func (c *storeCheck) Cut() bool { return c.Errors+c.Warnings > len(c.Findings) }
