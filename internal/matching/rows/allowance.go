package rows

import (
	"encoding/binary"
	"math"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/limits/allowance"
)

// Allowances are the rows that rate limits need; package allowance explains the first three. They are in the space
// clock, behind the partition's time, and only partitions of queues with a limit have any:
//
//	uid | 1              what this partition has used and returned
//	uid | 2              of a root: the state of its ledger
//	uid | 3 | partition  of a root: the account of another partition
//	uid | 4 | key        a fairness key that has used up its limit
type Allowances struct {
	Report   allowance.Report
	Ledger   *allowance.State // nil: the queue has never had a limit
	Accounts map[int32]allowance.Account
	Keys     map[string]KeyTokens
}

// KeyTokens is what a fairness key had left of its limit after it started a task.
type KeyTokens struct {
	Tokens float64 // at most 1
	At     int64   // on the partition's clock, in nanoseconds
	Weight float64 // of the key, since its limit depends on it
}

const (
	allowanceReport = iota + 1
	allowanceLedger
	allowanceAccount
	allowanceKey
)

func readAllowances(v View, uid uint64) (a Allowances, err error) {
	a.Report.UID = uid
	var bad error
	// These rows share their space with the time note, whose key is the bare uid. The scan starts just after it.
	from := append(binary.BigEndian.AppendUint64(nil, uid), allowanceReport)
	err = v.Scan(SpaceClock, from, UIDEnd(uid), false, func(key, value []byte) bool {
		k, r := Reader{Rest: key[8:]}, Reader{Rest: value}
		kind := k.Byte()
		known := r.Byte() == FormatV1
		switch kind {
		case allowanceReport:
			a.Report.Used, a.Report.Returned = r.uvarint(), r.uvarint()
		case allowanceLedger:
			a.Ledger = &allowance.State{Free: math.Float64frombits(r.U64()), At: int64(r.U64())}
			// NaN would survive all later arithmetic and fail every comparison, so the limit would never recover.
			known = known && !math.IsNaN(a.Ledger.Free)
		case allowanceAccount:
			if a.Accounts == nil {
				a.Accounts = map[int32]allowance.Account{}
			}
			account := allowance.Account{Report: allowance.Report{UID: r.U64(), Used: r.uvarint(), Returned: r.uvarint()}}
			// The row stores only the outstanding part of the grant; see PutAllowanceAccount.
			account.Granted = account.Used + account.Returned + r.uvarint()
			a.Accounts[int32(k.U32())] = account
		case allowanceKey:
			if a.Keys == nil {
				a.Keys = map[string]KeyTokens{}
			}
			t := KeyTokens{Tokens: math.Float64frombits(r.U64()), At: int64(r.U64()), Weight: math.Float64frombits(r.U64())}
			a.Keys[string(k.Rest)] = t
			known = known && !math.IsNaN(t.Tokens+t.Weight)
		default:
			known = false
		}
		// Skipping an unreadable row would forget a grant, and the queue could exceed its limit.
		if bad = r.end("allowance"); bad == nil && (!known || k.Bad) {
			bad = Corrupt("allowance")
		}
		return bad == nil
	})
	if err == nil {
		err = bad
	}
	return a, err
}

func (b *Batch) putAllowance(uid uint64, value func([]byte) []byte, key ...byte) {
	k := b.Op(OpPut, SpaceClock)
	b.Args = append(binary.BigEndian.AppendUint64(b.Args, uid), key...)
	b.EndKey(k)
	v := b.BeginValue()
	b.Args = value(append(b.Args, FormatV1))
	b.EndValue(v)
}

// PutAllowanceReport writes what the partition has used and returned.
func (b *Batch) PutAllowanceReport(r allowance.Report) {
	b.putAllowance(r.UID, func(v []byte) []byte {
		return binary.AppendUvarint(binary.AppendUvarint(v, r.Used), r.Returned)
	}, allowanceReport)
}

// PutAllowanceLedger writes the state of a root's ledger.
func (b *Batch) PutAllowanceLedger(uid uint64, s allowance.State) {
	b.putAllowance(uid, func(v []byte) []byte {
		return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(v, math.Float64bits(s.Free)), uint64(s.At))
	}, allowanceLedger)
}

// PutAllowanceAccount writes a root's account of another partition.
func (b *Batch) PutAllowanceAccount(uid uint64, partition int32, a allowance.Account) {
	b.putAllowance(uid, func(v []byte) []byte {
		v = binary.BigEndian.AppendUint64(v, a.UID)
		v = binary.AppendUvarint(binary.AppendUvarint(v, a.Used), a.Returned)
		// The totals grow indefinitely, but the outstanding part stays small and makes a short varint.
		return binary.AppendUvarint(v, a.Granted-a.Used-a.Returned)
	}, binary.BigEndian.AppendUint32([]byte{allowanceAccount}, uint32(partition))...)
}

// DeleteAllowanceAccount deletes what PutAllowanceAccount wrote.
func (b *Batch) DeleteAllowanceAccount(uid uint64, partition int32) {
	b.deleteAllowance(uid, binary.BigEndian.AppendUint32([]byte{allowanceAccount}, uint32(partition)))
}

// PutKeyTokens writes what a fairness key has left of its limit.
func (b *Batch) PutKeyTokens(uid uint64, key string, t KeyTokens) {
	b.putAllowance(uid, func(v []byte) []byte {
		v = binary.BigEndian.AppendUint64(v, math.Float64bits(t.Tokens))
		v = binary.BigEndian.AppendUint64(v, uint64(t.At))
		return binary.BigEndian.AppendUint64(v, math.Float64bits(t.Weight))
	}, append([]byte{allowanceKey}, key...)...)
}

// DeleteKeyTokens deletes what PutKeyTokens wrote.
func (b *Batch) DeleteKeyTokens(uid uint64, key string) {
	b.deleteAllowance(uid, append([]byte{allowanceKey}, key...))
}

func (b *Batch) deleteAllowance(uid uint64, key []byte) {
	k := b.Op(opDelete, SpaceClock)
	b.Args = append(binary.BigEndian.AppendUint64(b.Args, uid), key...)
	b.EndKey(k)
}
