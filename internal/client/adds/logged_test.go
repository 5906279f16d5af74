package adds

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestLogged_letsEachWarningThroughOnceUpToItsLimit(t *testing.T) {
	var l logged
	for i := range maxLogged {
		assert.True(t, l.isNew(strconv.Itoa(i)))
		assert.False(t, l.isNew(strconv.Itoa(i)))
	}
	assert.False(t, l.isNew("one more"))
}
