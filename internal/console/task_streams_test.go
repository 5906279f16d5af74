package console_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/console/consoletest"
)

func TestTask_showsItsStreamsAndLabelsWhatIsEncrypted(t *testing.T) {
	t.Parallel()
	n := consoletest.Start(t)
	task, path := startTask(t, n, &v1.TaskSpec{Kind: "chat", LeaseTime: anHour}, "")
	write := func(stream, writer string, values ...string) {
		batch := &v1.WriteStreamsRequest_StreamBatch{LeaseToken: task.GetLeaseToken(), Stream: stream, Writer: writer}
		for _, value := range values {
			batch.Values = append(batch.Values, &v1.Value{Payload: []byte(value), PayloadFormat: v1.PayloadFormat_PAYLOAD_FORMAT_JSON.Enum()})
		}
		resp, err := v1.NewStepServiceClient(n.Conn).WriteStreams(t.Context(), &v1.WriteStreamsRequest{Queue: "films", Batches: []*v1.WriteStreamsRequest_StreamBatch{batch}})
		require.NoError(t, err)
		require.Nil(t, resp.GetResults()[0].GetError())
	}
	sealed := func(key string) string {
		return string(envelope.Marshal([]string{envelope.Encryption}, []byte("\x02"+key+"..."), nil))
	}
	write("answer", "first", `"Hel"`)
	write("answer", "second", `"Hel"`, `"lo <b>"`, `{"done":true}`)
	write("private", "first", sealed("k1"), sealed("k1"))
	appendLog(t, n, task, 0, &v1.LogLine{Text: sealed("k2")})

	page := n.Browser().Get(path).Text()
	require.Regexp(t, `Stream “answer” 4 entries .* Hel The handler starts again .* Hello <b> \{"done":true\}`, page)
	require.Regexp(t, `Stream “private” 2 entries .*\(encrypted with key "k1"\) Log .*\(encrypted with key "k2"\)`, page)
	require.NotContains(t, page, "$switchyard")
}
