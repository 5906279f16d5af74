package steps

import (
	"context"

	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// admit returns an error for each record that has to wait for space on the disks.
func (svc *Service) admit(ctx context.Context, at routing.Partition, records []*v1.RecordStepsRequest_Record) ([]error, error) {
	refused := make([]error, len(records))
	if !svc.Router.NoRoom(svc.BucketOf(at)) {
		return refused, nil
	}
	return refused, svc.With(ctx, at, func(p background.Partition) error {
		ask := &partition.Settle{Kind: partition.SettleAdmit}
		ask.Make(len(records))
		for i, record := range records {
			t, err := parseToken(p, record.GetLeaseToken())
			it := &ask.Items[i]
			it.Seq, it.Nonce = t.Seq, t.Nonce
			it.Invalid = err != nil
			it.Bytes = int64(proto.Size(record))
			// Children are new tasks, which no queue would accept.
			it.Bytes += int64(len(record.GetChildren())) * partition.SmallWrite
		}
		if err := p.Do(ctx, ask); err != nil {
			return err
		}
		for i := range ask.Items {
			if ask.Items[i].Waits {
				refused[i] = background.ErrMustWait
			}
		}
		return nil
	})
}
