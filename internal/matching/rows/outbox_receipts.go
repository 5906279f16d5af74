package rows

import (
	"cmp"
	"encoding/binary"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// Receipt records that a message has taken effect, until its source knows that. Package delivery has the protocol.
type Receipt struct {
	Source routing.Partition
	Ticket uint64
	Number uint64 // of the message
}

func receiptKey(uid, ticket, number uint64) []byte {
	// The ticket comes first, so that the answer to a delivery is one short scan.
	return binary.BigEndian.AppendUint64(appendSeqKey(nil, uid, ticket), number)
}

// PutReceipt writes a receipt.
func (b *Batch) PutReceipt(uid uint64, r *Receipt) {
	// The sweep needs the source, to look up whether it still has the ticket.
	b.Change(Change{SpaceReceipts, receiptKey(uid, r.Ticket, r.Number), append([]byte{FormatV1}, r.Source.Key()...)})
}

// DeleteReceipt deletes a receipt.
func (b *Batch) DeleteReceipt(uid uint64, r *Receipt) {
	b.Change(Change{SpaceReceipts, receiptKey(uid, r.Ticket, r.Number), nil})
}

// Applied returns the numbers of the messages that have a receipt with a ticket, in ascending order.
func Applied(v View, uid, ticket uint64) (numbers []uint64, err error) {
	err = v.Scan(SpaceReceipts, receiptKey(uid, ticket, 0), receiptKey(uid, ticket, seqLimit), false, func(key, _ []byte) bool {
		numbers = append(numbers, LastSeq(key))
		return true
	})
	return numbers, err
}

// Receipts returns up to limit receipts that follow another one, or the zero Receipt.
func Receipts(v View, uid uint64, after Receipt, limit int) (out []Receipt, err error) {
	var bad error
	// The sweep keeps the receipts that are still needed, so it cannot just read from the front again.
	err = v.Scan(SpaceReceipts, receiptKey(uid, after.Ticket, after.Number+1), UIDEnd(uid), false, func(key, value []byte) bool {
		r := Reader{Rest: value}
		version := r.Byte()
		source, ok := routing.ParseKey(string(r.Rest))
		if !ok || version != FormatV1 || len(key) != 24 {
			bad = Corrupt("receipt")
			return false
		}
		out = append(out, Receipt{source, binary.BigEndian.Uint64(key[8:]), LastSeq(key)})
		return len(out) < limit
	})
	return out, cmp.Or(err, bad)
}

func (c *checker) receipt(key, value []byte) {
	if _, err := Receipts(oneRow{key, value}, c.UID, Receipt{}, 1); err != nil {
		c.discard("the row cannot be read")
	}
}
