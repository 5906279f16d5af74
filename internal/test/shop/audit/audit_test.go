package audit

import (
	"go/build"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func at(second int) time.Time { return time.Unix(int64(1000+second), 0) }

type day struct {
	Told
	Options
	ledger []Entry
}

// goodDay has an email, two events, a shipped order and a declined one. There is an effect every second.
func goodDay() *day {
	accepted := Request{Accepted: at(0)}
	d := &day{Told: Told{
		Opened: at(0),
		Closed: at(10),
		Emails: []Email{{accepted, "ann@example.com"}},
		Events: []Event{{accepted, "a", 1}, {accepted, "a", 2}},
		Orders: []Order{
			{accepted, "o1", "ann", []string{"tea", "jam"}, true, Result{Shipped, "o1", "ann", []string{"tea for ann", "jam for ann"}}},
			{accepted, "o2", "bob", []string{"tea"}, false, Result{Refunded, "o2", "bob", nil}},
		},
	}}
	d.write("email", "ann@example.com", `null`)
	d.write("event", "a", `1`)
	d.write("event", "a", `2`)
	d.write("charge", "o1", `"ann"`)
	d.write("charge", "o2", `"bob"`)
	d.write("invoice", "o1", `"ann"`)
	d.write("invoice", "o2", `"bob"`)
	d.write("pack", "o1", `"jam for ann"`)
	d.write("pack", "o1", `"tea for ann"`)
	d.write("ship", "o1", `["tea for ann", "jam for ann"]`)
	d.write("refund", "o2", `"bob"`)
	return d
}

func (d *day) write(effect, subject, detail string) {
	d.ledger = append(d.ledger, Entry{at(len(d.ledger) + 1), effect, subject, []byte(detail), 1})
}

func (d *day) erase(effect, subject string) {
	i := slices.IndexFunc(d.ledger, func(e Entry) bool { return e.Effect == effect && e.Subject == subject })
	d.ledger = slices.Delete(d.ledger, i, i+1)
}

// rewrite moves the first entry of a subject to the end, with another detail.
func (d *day) rewrite(effect, subject, detail string) {
	d.write(effect, subject, detail)
	d.erase(effect, subject)
}

func (d *day) failFirstOrder() {
	d.erase("ship", "o1")
	d.write("refund", "o1", `"ann"`)
	d.Orders[0].Result = Result{State: Failed}
}

func TestCheck_findsEachHarmAndNoOther(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*day)
		want   []Harm
	}{
		"a good day":          {func(*day) {}, nil},
		"an unsent email":     {func(d *day) { d.erase("email", "ann@example.com") }, []Harm{EmailNotStarted}},
		"a refused email":     {func(d *day) { d.Emails = append(d.Emails, Email{To: "bob@example.com"}) }, nil},
		"a refused order":     {func(d *day) { d.Orders = append(d.Orders, Order{ID: "o3"}) }, nil},
		"a stranger's email":  {func(d *day) { d.write("email", "cy@example.com", `null`) }, []Harm{Unrequested}},
		"a skipped event":     {func(d *day) { d.erase("event", "a") }, []Harm{EventMissing}},
		"an overtaken event":  {func(d *day) { d.rewrite("event", "a", `1`) }, []Harm{EventOutOfOrder}},
		"a doubled event":     {func(d *day) { d.write("event", "a", `2`) }, []Harm{EventOutOfOrder}},
		"an invented event":   {func(d *day) { d.write("event", "a", `3`) }, []Harm{Unrequested}},
		"no charge":           {func(d *day) { d.erase("charge", "o1") }, []Harm{NotChargedOnce}},
		"two charges":         {func(d *day) { d.write("charge", "o1", `"ann"`) }, []Harm{NotChargedOnce}},
		"a late charge":       {func(d *day) { d.rewrite("charge", "o1", `"ann"`) }, []Harm{NotChargedFirst}},
		"a refunded shipment": {func(d *day) { d.write("refund", "o1", `"ann"`) }, []Harm{ShippedAndRefunded, OrderFailed}},
		"no shipment":         {func(d *day) { d.erase("ship", "o1") }, []Harm{Unsettled, WrongResult}},
		"two refunds":         {func(d *day) { d.write("refund", "o2", `"bob"`) }, []Harm{SettledTwice}},
		"a declined shipment": {func(d *day) { d.Orders[0].Approved = false }, []Harm{WronglyShipped}},
		"no invoice":          {func(d *day) { d.erase("invoice", "o2") }, []Harm{NotInvoicedOnce}},
		"another's refund":    {func(d *day) { d.rewrite("refund", "o2", `"ann"`) }, []Harm{WrongDetail}},
		"another's parcel":    {func(d *day) { d.rewrite("pack", "o1", `"tea for bob"`) }, []Harm{WrongParcels}},
		"a doubled parcel":    {func(d *day) { d.write("pack", "o1", `"tea for ann"`) }, []Harm{WrongParcels}},
		"a missing parcel":    {func(d *day) { d.erase("pack", "o1") }, []Harm{WrongParcels}},
		"a needless refund":   {func(d *day) { d.Orders[1].Approved = true }, []Harm{OrderFailed}},
		"swapped parcels":     {func(d *day) { d.rewrite("ship", "o1", `["jam for ann", "tea for ann"]`) }, []Harm{WrongDetail}},
		"swapped labels":      {func(d *day) { slices.Reverse(d.Orders[0].Result.Labels) }, []Harm{WrongResult}},
		"another's result":    {func(d *day) { d.Orders[1].Result.Customer = "ann" }, []Harm{WrongResult}},
		"no result":           {func(d *day) { d.Orders[0].Result = Result{} }, []Harm{NoResult}},
		"a needless failure":  {(*day).failFirstOrder, []Harm{OrderFailed}},
		"a failure in a bad release": {func(d *day) {
			d.Broken = []Period{{at(5), at(6)}}
			d.failFirstOrder()
		}, nil},
		"a failure between two bad releases": {func(d *day) {
			d.Broken = []Period{{at(-9), at(-1)}, {at(20), at(30)}}
			d.failFirstOrder()
		}, []Harm{OrderFailed}},
		"killed workers excuse only emails": {func(d *day) {
			d.WorkersKilled = true
			d.erase("email", "ann@example.com")
			d.erase("event", "a")
		}, []Harm{EventMissing}},
	} {
		t.Run(name, func(t *testing.T) {
			d := goodDay()
			c.change(d)
			report := Check(d.Told, d.ledger, d.Options)
			assert.ElementsMatch(t, c.want, slices.Collect(maps.Keys(report.Harms)))
			assert.Len(t, report.Findings(), len(c.want))
		})
	}
}

func TestCheck_countsRepeatsFailedAddsAndStalls(t *testing.T) {
	d := goodDay()
	d.ledger[3].Calls = 3
	d.write("email", "ann@example.com", `null`)
	d.Events[0].Failures = 2
	d.Emails = append(d.Emails, Email{Request{Failures: 1, Unreached: 4}, "bob@example.com"})
	for i := 4; i < len(d.ledger); i++ {
		d.ledger[i].At = d.ledger[i].At.Add(20 * time.Second)
	}
	d.ledger[len(d.ledger)-1].At = at(500) // The shop has closed, so this is no stall.

	assert.Equal(t, Report{
		Harms: map[Harm][]string{EmailSentTwice: {"ann@example.com"}}, Emails: 1, Events: 2, Orders: 2,
		Repeats: 3, Unreached: 4, FailedAdds: 3, LongestStall: 21 * time.Second, LongestWait: 25 * time.Second,
	}, Check(d.Told, d.ledger, d.Options))
}

func TestAudit_importsOnlyTheStandardLibrary(t *testing.T) {
	pkg, err := build.ImportDir(".", 0)
	require.NoError(t, err)
	for _, path := range pkg.Imports {
		assert.NotContains(t, path, ".")
	}
}
