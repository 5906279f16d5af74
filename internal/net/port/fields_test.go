package port

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/hostile"
)

func TestFrames_headersAreMeasuredHoweverTheyAreSplit(t *testing.T) {
	// A new table size, a static field, three equal fields, and one with their name that is never indexed.
	block := slices.Concat([]byte("\x3f\xe1\x1f\x83"), hostile.Fields(3, 200), []byte("\x1f\x2f\x02ab"))
	payload := slices.Concat([]byte("\x02\x83\x83\x83\x83\x83"), block[:20], []byte("\x83\x83"))
	data := slices.Concat(hostile.Streams(0, "", nil, false),
		[]byte{0, 0, byte(len(payload)), frameHeaders, flagPadded | flagPriority, 0, 0, 0, 1}, payload,
		[]byte{0, 0, byte(len(block) - 20), frameContinuation, 0, 0, 0, 0, 1}, block[20:])
	for size := range len(data) {
		f := newFrames()
		for part := range slices.Chunk(data, size+1) {
			require.Equal(t, len(part), f.scan(&Conn{}, part, 1))
		}
		require.Equal(t, []int{5, 3*205 + 7}, []int{f.fields.count, f.fields.bytes})
	}
}

func FuzzPortFrames(f *testing.F) {
	f.Add(hostile.GRPC(2, "/a/b", nil, 0, hostile.Fields(3, 200)...))
	f.Fuzz(func(t *testing.T, data []byte) {
		require.LessOrEqual(t, newFrames().scan(&Conn{}, data, 10), len(data))
	})
}
