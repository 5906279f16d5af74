package assistant

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/google/uuid"

	"github.com/switchyard-dev/switchyard/internal/test/assistant/audit"
)

// chatter is the user of one chat.
type chatter struct {
	*Users
	random       *rand.Rand
	tenant, chat string
	training     bool
	// mails has the requests for approval whose refunds are settled.
	mails []audit.Body
}

func (c *chatter) run(ctx context.Context) {
	for c.open.Err() == nil {
		before := len(c.calls())
		refund := c.random.IntN(2) == 0
		m := c.say(ctx, refund)
		about := func(call string) func(audit.Call) bool {
			return func(other audit.Call) bool { return other.Call == call && other.Body.Message == m.ID }
		}
		var mail *audit.Call
		if refund {
			mail = c.await(before, about(audit.Ask))
			c.decide(ctx, mail)
		}
		reply := c.await(before, about(audit.Reply))
		if mail != nil {
			c.mails = append(c.mails, mail.Body)
		}
		c.clickOldLink(ctx)
		if reply != nil && c.random.IntN(5) == 0 {
			// The next message then comes during the last step of the chat's task.
			c.await(reply.Number, func(other audit.Call) bool { return other.Call == audit.Archive && other.Body.Chat == c.chat })
		}
	}
}

func (c *chatter) say(ctx context.Context, refund bool) audit.Message {
	m := audit.Message{ID: uuid.NewString(), Chat: c.chat, Text: fmt.Sprint("question ", c.random.IntN(1000), " of ", c.tenant), Training: c.training}
	if refund {
		m.Refund = 1 + c.random.IntN(5000)
		m.Text = fmt.Sprint("refund ", m.Refund)
	}
	url := c.app.URL + "/tenants/" + c.tenant + "/chats/" + c.chat + "/messages"
	m.Status = post(ctx, url, map[string]any{"id": m.ID, "text": m.Text, "training": m.Training}, nil)
	c.note(func(t *audit.Told) { t.Messages = append(t.Messages, m) })
	return m
}

// decide approves, perhaps twice, declines or lets the link expire. mail may be nil.
func (c *chatter) decide(ctx context.Context, mail *audit.Call) {
	c.clickOldLink(ctx)
	choice := c.random.IntN(5)
	if mail == nil || choice >= 3 {
		return
	}
	c.click(ctx, mail.Body, choice > 0)
	if choice == 2 {
		c.click(ctx, mail.Body, true)
	}
}

// clickOldLink may approve one of the last requests, whatever has become of it.
func (c *chatter) clickOldLink(ctx context.Context) {
	if n := len(c.mails); n > 0 && c.random.IntN(2) == 0 {
		c.click(ctx, c.mails[n-1-c.random.IntN(min(n, 3))], true)
	}
}

func (c *chatter) click(ctx context.Context, mail audit.Body, approved bool) {
	click := audit.Click{Message: mail.Message, Approved: approved, At: time.Now()}
	click.Status = post(ctx, mail.Link, map[string]any{"approved": approved}, nil)
	c.note(func(t *audit.Told) { t.Clicks = append(t.Clicks, click) })
}
