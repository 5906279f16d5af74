package access

import (
	"bytes"
	"crypto/sha256"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestIdentity_mayDoWhatItsGrantsSay(t *testing.T) {
	id := &Identity{Grants: []Grant{
		{Rights: Add | Read, Namespace: "shop", Queues: []string{"mail", "bill-*"}},
		{Rights: Work, Namespace: "*"},
		{Rights: Operate},
	}}
	for _, c := range []struct {
		right            Right
		namespace, queue string
		may              bool
	}{
		{Add, "shop", "mail", true},
		{Add, "shop", "mail2", false},
		{Add, "shop", "bill-", true},
		{Add, "shop", "bill-eu", true},
		{Add, "shop", "bill", false},
		{Add, "other", "mail", false},
		{Work, "other", "anything", true},
		{Manage, "shop", "mail", false},
		{Payloads, "shop", "mail", false},
	} {
		require.Equal(t, c.may, id.May(c.right, c.namespace, c.queue), "%v on %s/%s", c.right, c.namespace, c.queue)
	}
	require.True(t, id.MaySome(Read, "shop"))
	require.False(t, id.MaySome(Read, "other"))
	require.True(t, id.Has(Operate))
	require.False(t, id.Has(Admin))
	require.True(t, Everybody.May(Payloads, "a", "b") && Everybody.Has(Admin), "an administrator may do everything")
}

func TestKey_isRecognisedAndTypingErrorsAreFound(t *testing.T) {
	id, text, err := NewKey(bytes.NewReader(bytes.Repeat([]byte{7, 77, 177}, 100)))
	require.NoError(t, err)
	require.True(t, strings.HasPrefix(text, KeyPrefix+id+"_"))
	got, err := ParseKey(text)
	require.NoError(t, err)
	require.Equal(t, id, got)
	for i := range text {
		wrong := []byte(text)
		wrong[i] ^= 1
		_, err := ParseKey(string(wrong))
		require.Error(t, err, "%s", wrong)
		_, err = ParseKey(text[:i])
		require.Error(t, err)
	}
}

func TestDirectory_revokesWhatIsGoneAndKeepsTheRest(t *testing.T) {
	now := time.Unix(1e9, 0)
	entry := func(seed byte, expires time.Time) (Entry, string) {
		id, text, err := NewKey(bytes.NewReader(bytes.Repeat([]byte{seed}, 100)))
		require.NoError(t, err)
		return Entry{ID: id, Hash: sha256.Sum256([]byte(text)), Expires: expires, Name: text[:8], Grants: []Grant{{Rights: Add, Namespace: "*"}}}, text
	}
	a, keyA := entry(1, time.Time{})
	b, keyB := entry(2, now.Add(time.Minute))
	c, keyC := entry(3, time.Time{})

	none := NewDirectory(nil, now, nil)
	require.True(t, none.Open())
	require.Nil(t, none.ByKey(keyA))

	first := NewDirectory([]Entry{a, b}, now, none)
	require.False(t, first.Open())
	require.Nil(t, first.ByKey(keyC))
	require.Nil(t, first.ByKey("nonsense"))
	idA, idB := first.ByKey(keyA), first.ByKey(keyB)

	// A key that did not change stays the same identity, whose polls go on.
	second := NewDirectory([]Entry{a, b, c}, now, first)
	require.Same(t, idA, second.ByKey(keyA))
	require.NoError(t, idA.Valid.Err())

	// One that expires, is revoked, or gets other rights ends.
	a.Grants = nil
	third := NewDirectory([]Entry{a, b}, now.Add(time.Minute), second)
	require.Nil(t, third.ByKey(keyB))
	require.Error(t, idB.Valid.Err())
	require.NotSame(t, idA, third.ByKey(keyA))
	require.Error(t, idA.Valid.Err())
	require.Error(t, second.ByKey(keyC).Valid.Err())

	// When the last key has expired, nobody is let in; that is not the same as having none.
	last := NewDirectory([]Entry{b}, now.Add(time.Hour), third)
	require.False(t, last.Open())
}
