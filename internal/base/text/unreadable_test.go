package text

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestUnreadable_namesNoNumberOnceAnAnswerHadNone(t *testing.T) {
	var u Unreadable
	u.Add(new(int64(0)))
	require.Empty(t, u.Sentence())
	u.Add(new(int64(1200)))
	require.Contains(t, u.Sentence(), "1,200 encrypted, offloaded or unrestored values")
	u.Add(nil)
	u.Add(new(int64(1)))
	require.Contains(t, u.Sentence(), "encrypted or offloaded values, if there are any")
}
