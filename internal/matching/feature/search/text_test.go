package search

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestText_ignoresCaseAndTheSpacingOfJSON(t *testing.T) {
	for _, c := range []struct {
		text, payload string
		match         bool
	}{
		{`"customerId": 42`, `{"customerid":42}`, true},
		{`{"a":[1,2]}`, "{\n  \"a\" : [ 1,\n 2 ]\n}", true},
		{`"id": 4`, `{"id":42}`, false},
		{`"id": 4`, `[{"id":42},{"id":4}]`, true},
		{`4`, `{"id":42}`, true},
		{`MÜLLER`, `{"name":"M\u00fcller"}`, true},
		{`ann lee`, `annlee`, false},
		{`ann`, "\xffAnn\x00", true},
	} {
		require.Equal(t, c.match, NewText(c.text).InPayload([]byte(c.payload)), "%s in %s", c.text, c.payload)
	}
}

func TestExcerpt_showsTheMatchOnOneLine(t *testing.T) {
	padding := strings.Repeat("ä,\n  ", 500)
	excerpt := Excerpt([]byte(padding+"Needle"+padding), NewText("needle"))
	require.Regexp(t, `^….{1,40}Needle.{1,160}…$`, excerpt)
	require.Empty(t, Excerpt([]byte{0xff}, nil))
}
