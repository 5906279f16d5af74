package fanout

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func TestUpdated_changesFitWhatStays(t *testing.T) {
	const overrides = `key_overrides: [{key: "a" concurrency: 1}, {key: "b" concurrency: 2}, {key: "c" concurrency: 3}]`
	for _, c := range []struct{ old, request, want, refusal string }{
		{old: overrides, request: `config {key_overrides: [{key: "a"}, {key: "c" concurrency: 0}]} update_mask {paths: "key_overrides"} merge_key_overrides: true`,
			want: `key_overrides: [{key: "b" concurrency: 2}, {key: "c" concurrency: 0}]`},
		{old: overrides, request: `update_mask {paths: "key_overrides"}`},
		{request: `config {key_overrides {key: "a"}}`, refusal: "has no concurrency"},
		{old: `retry {multiplier: 3}`, request: `config {retry {no_backoff: true}} update_mask {paths: "retry.no_backoff"}`, want: `retry {no_backoff: true}`},
		{old: `retry {no_backoff: true}`, request: `config {retry {multiplier: 3}} update_mask {paths: "retry.multiplier"}`, want: `retry {multiplier: 3}`},
		{old: `ordered: true`, request: `config {skip_dead: true} update_mask {paths: "skip_dead"}`, want: `ordered: true skip_dead: true`},
		{request: `config {skip_dead: true}`, refusal: "needs an ordered queue"},
		{old: `ordered: true`, refusal: "cannot be changed"},
		{request: `config {ordered: true} update_mask {paths: "ordered"}`, refusal: "cannot be changed"},
	} {
		var old, want v1.QueueConfig
		var req v1.UpdateQueueRequest
		for m, text := range map[proto.Message]string{&old: c.old, &want: c.want, &req: c.request} {
			require.NoError(t, prototext.Unmarshal([]byte(text), m))
		}
		got, err := updated(&old, &req)
		if c.refusal != "" {
			require.ErrorContains(t, err, c.refusal)
			continue
		}
		require.NoError(t, err)
		require.True(t, proto.Equal(&want, got), "%s gives %v", c.request, got)
	}
}
