package taskview

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func TestTrack_foldsErrorsThatRepeat(t *testing.T) {
	start := time.Unix(1000, 0)
	var attempts []*v1.Attempt
	for i, text := range []string{"other", "same", "same", "same", "same"} {
		at := start.Add(time.Duration(i) * time.Minute)
		attempts = append(attempts, &v1.Attempt{Number: int32(i + 1), Error: text, Outcome: v1.Attempt_OUTCOME_FAILED,
			StartedAt: timestamppb.New(at), EndedAt: timestamppb.New(at.Add(time.Second))})
	}
	var got [][3]int
	for _, s := range Track(attempts, start.Add(time.Hour)) {
		got = append(got, [3]int{int(s.Oldest().Number), int(s.Newest().Number), int(s.Waited.Seconds())})
	}
	require.Equal(t, [][3]int{{5, 5, 59}, {2, 4, 59}, {1, 1, 0}}, got)
}

func marked(pieces []Piece) (text string) {
	for _, p := range pieces {
		if p.Marked {
			p.Text = "«" + p.Text + "»"
		}
		text += p.Text
	}
	return text
}

func TestPieces_markValuesAndKeys(t *testing.T) {
	require.Equal(t, "dial tcp «a.example:443»: refused", marked(Error("dial tcp a.example:443: refused")))
	require.Equal(t, "dial «address» <b>", marked(Placeholders("dial <address> <b>")))
	require.Equal(t, "{\n  «\"a\"»: \"b\\\": c\"\n}", marked(Show([]byte(`{"a":"b\": c"}`), "").Pieces))
}

func TestShow_foldsShortObjects(t *testing.T) {
	long := strings.Repeat("x", 70)
	want := "{\n  «\"a\"»: [\n    { «\"b\"»: \"{\", «\"c\"»: [] },\n    [\n      \"" + long + "\"\n    ]\n  ]\n}"
	require.Equal(t, want, marked(Show([]byte(`{"a":[{"b":"{","c":[]},["`+long+`"]]}`), "").Pieces))
}

func TestShow_isBoundedForAnyPayload(t *testing.T) {
	require.Equal(t, []string{"Hex"}, Show([]byte{0xff}, "JSON").Forms)
	for _, payload := range []string{strings.Repeat("é", 1<<19), strings.Repeat("[", 9000) + strings.Repeat("]", 9000), strings.Repeat("\xff", 1<<20)} {
		for _, form := range []string{"JSON", "Text", "Hex"} {
			require.LessOrEqual(t, len(marked(Show([]byte(payload), form).Pieces)), 2*MaxShown)
		}
	}
}

func FuzzError(f *testing.F) {
	f.Add("a\x00b \"c\x00\" 12")
	f.Fuzz(func(_ *testing.T, text string) { Error(text) })
}
