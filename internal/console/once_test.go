package console

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSentForms_refuseAFormThatMayHaveBeenForgotten(t *testing.T) {
	var s sentForms
	post := func(page uint64, refused bool) (*sentForm, error) {
		f := &sentForm{key: formKey{byte(page), byte(page >> 8)}, page: page, refused: refused, ended: make(chan struct{})}
		defer s.end(f)
		return s.claim(f)
	}
	for page := range uint64(keptForms + 1) {
		earlier, err := post(page, false)
		require.NoError(t, err)
		require.Nil(t, earlier)
	}
	require.Len(t, s.byKey, keptForms)
	_, err := post(0, false)
	require.ErrorContains(t, err, "has expired")
	earlier, err := post(1, false)
	require.NoError(t, err)
	require.NotNil(t, earlier)

	for range 2 {
		earlier, err = post(keptForms+1, true)
		require.NoError(t, err)
		require.Nil(t, earlier, "a refused form can be sent again")
	}
}

func TestRoutes_onlyThoseOfTheSessionMayBePostedTwice(t *testing.T) {
	for path, r := range routes() {
		require.Equal(t, path == "login" || path == "logout" || path == "theme" || path == "dismiss", r.setCookies != nil, path)
	}
}
