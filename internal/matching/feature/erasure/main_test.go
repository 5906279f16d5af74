package erasure_test

import (
	"testing"

	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
)

func TestMain(m *testing.M) { matchingtest.Main(m) }
