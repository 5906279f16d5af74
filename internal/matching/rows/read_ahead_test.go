package rows

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// farView counts round trips. Each of its rows begins with the next key, and the keys from 200 on have none.
type farView struct {
	View
	padding, trips int
}

func (v *farView) Remote() bool { return true }

func (v *farView) Get(space keyspace.Space, key []byte) (value []byte, ok bool, err error) {
	err = v.GetMany(space, [][]byte{key}, func(_ int, b []byte, found bool) bool { value, ok = b, found; return true })
	return value, ok, err
}

func (v *farView) GetMany(_ keyspace.Space, keys [][]byte, fn func(int, []byte, bool) bool) error {
	v.trips++
	value := make([]byte, 1+v.padding)
	for i, key := range keys {
		if value[0] = key[0] + 100; !fn(i, value, key[0] < 200) {
			break
		}
	}
	return nil
}

func TestReadAhead_takesOneTripPerStepWithinItsMemory(t *testing.T) {
	follow := func(v View, key byte) byte {
		for {
			next, ok, _ := v.Get(SpaceIDs, []byte{key})
			if !ok {
				return key
			}
			key = next[0]
		}
	}
	for padding, trips := range map[int]int{0: 3, readAheadBytes / 4: 1 + 30 - 4} {
		far := &farView{padding: padding}
		v := ReadAhead(far, 10, func(v View, i int) { follow(v, byte(i)) })
		for i := range byte(10) {
			require.Equal(t, 200+i, follow(v, i))
		}
		require.Equal(t, trips, far.trips)
	}
}
