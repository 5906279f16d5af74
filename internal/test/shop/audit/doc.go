// Package audit compares what the customers of examples/shop were told with the effects in its ledger, and the alerts that
// its operator got with the faults.
//
// It knows nothing of Switchyard, and imports nothing of it. So its rules are the shop's, and no behaviour of the server or an
// SDK can be a reason to change them.
package audit
