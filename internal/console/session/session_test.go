package session

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

func TestSession_endsAfterItsLifetime(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var s Store
		id := s.Begin("ann", "", "key")
		time.Sleep(Lifetime - time.Second)
		require.Equal(t, "key", s.Find(id).Credential)
		time.Sleep(2 * time.Second)
		require.Nil(t, s.Find(id))
	})
}

func TestStore_takesRoomFromTheOwnerWithTheMost(t *testing.T) {
	var s Store
	ann := s.Begin("ann", "", "key")
	first := s.Find(s.Begin("greedy", "", "key"))
	var last string
	for range Max {
		last = s.Begin("greedy", "", "key")
	}
	require.Len(t, s.byID, Max)
	require.NotNil(t, s.Find(ann))
	require.NotNil(t, s.Find(last))
	require.Error(t, first.Life.Err())
}
