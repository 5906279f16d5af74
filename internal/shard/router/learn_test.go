package router

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/shard"
)

func TestWrite_atAFailedMasterHasAnUnknownOutcomeIfAnotherMemberCanTakeOver(t *testing.T) {
	for members, want := range map[int]string{1: reason.StorageFailed, 3: reason.OutcomeUnknown} {
		s := &replicaSet{name: "s1"}
		s.members.Store(new(make([]*member, members)))
		err := new(Router).learn(1, s, &member{}, &shard.Error{Code: shard.StoreFailed, Err: errors.New("input/output error")})
		require.Equal(t, want, reason.Of(err))
		require.ErrorIs(t, err, shard.StoreFailed)
	}
}
