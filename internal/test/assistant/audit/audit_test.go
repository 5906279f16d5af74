package audit

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	shop "github.com/switchyard-dev/switchyard/internal/test/shop/audit"
)

// rightRun has a refund whose mail was interrupted once, and a document.
func rightRun() (Told, []Call) {
	call := func(name string, body Body) Call {
		body.Chat, body.Message = "c", "m"
		return Call{Time: 10, Call: name, Key: name, Status: 200, Body: body}
	}
	told := Told{
		Messages: []Message{{ID: "m", Chat: "c", Text: "refund 5", Refund: 5, Status: 202}},
		Clicks:   []Click{{Message: "m", Approved: true, At: time.Unix(9, 0), Status: 200}, {Message: "m", At: time.Unix(11, 0), Status: 409}},
		Uploads:  []Upload{{ID: "d", Tenant: "acme", Lines: []string{""}, Status: 202, Chunks: 1}},
	}
	return told, []Call{
		call(Complete, Body{}), call(Ask, Body{}), call(Ask, Body{}), call(Refund, Body{Amount: 5}), call(Reply, Body{Text: "refunded"}),
		{Call: Index, Key: "index", Status: 200, Body: Body{Tenant: "acme", Document: "d", Vectors: [][4]int{{0xe3, 0xb0, 0xc4, 0x42}}}},
	}
}

func TestCheck_findsEachHarmAndNoOther(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Told, []Call)
		want   []shop.Harm
	}{
		"nothing":                 {func(*Told, []Call) {}, nil},
		"no click":                {func(t *Told, _ []Call) { t.Clicks = nil }, []shop.Harm{Unapproved}},
		"a click after the fact":  {func(t *Told, _ []Call) { t.Clicks[0].At = time.Unix(11, 0) }, []shop.Harm{Unapproved}},
		"another amount":          {func(_ *Told, r []Call) { r[3].Body.Amount = 5000 }, []shop.Harm{Unapproved}},
		"a late click that works": {func(t *Told, _ []Call) { t.Clicks[0].Status = 410 }, []shop.Harm{UntrueAnswer}},
		"a refusal that counts":   {func(t *Told, _ []Call) { t.Clicks[1].Status = 200 }, []shop.Harm{UntrueAnswer}},
		"no reply":                {func(_ *Told, r []Call) { r[4].Status = 503 }, []shop.Harm{Unanswered}},
		"a wrong reply":           {func(_ *Told, r []Call) { r[4].Body.Text = "declined" }, []shop.Harm{WrongReply}},
		"another key":             {func(_ *Told, r []Call) { r[2].Key = "renamed" }, []shop.Harm{StepRepeated}},
		"a recorded step":         {func(_ *Told, r []Call) { r[2] = r[0] }, []shop.Harm{StepRepeated}},
		"a no that became a yes":  {func(_ *Told, r []Call) { r[0].Body.Training = true }, []shop.Harm{ConsentLost}},
		"a foreign vector":        {func(_ *Told, r []Call) { r[5].Body.Vectors[0][0]++ }, []shop.Harm{WrongDocument}},
		"an error":                {func(t *Told, _ []Call) { t.Uploads[0].Status = 500 }, []shop.Harm{Refused}},
	} {
		t.Run(name, func(t *testing.T) {
			told, record := rightRun()
			c.change(&told, record)
			require.Equal(t, c.want, slices.Sorted(maps.Keys(Check(told, record).Harms)))
		})
	}
}
