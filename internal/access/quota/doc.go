// Package quota shares the quotas of a namespace among the nodes of a cluster. Everything here is pure: callers pass
// in the time, carry the messages and do the locking.
//
// One node keeps the namespace's Ledger. Every frontend has a Holder, which admits requests against credit from the
// ledger. It sends a Report when it runs short, and every ReportEvery while the namespace is in use, and gets a Grant.
// The ledger grants only as long as
//
//	used + the credit of all holders + what their requests in progress have taken ≤ quota
//
// The three kinds of resources differ only in what "used" is:
//
//	rates         what was spent; it drains at the rate of the quota
//	stored        the last count of the store, and what was spent since that began
//	concurrent    nothing; what a request has taken becomes credit again when it ends
//
// Credit follows demand, so it does not matter how traffic is spread over the nodes. Together they keep a twentieth of
// a quota in reserve, which lets most requests pass without a message.
//
// Nothing is stored. Credit expires before the ledger forgets a silent holder, and a new ledger learns all that it needs
// from a count and a round of reports. Reports carry totals, so they can be lost, late or repeated.
package quota
