package matchingtest

import (
	"flag"
	"testing"

	"go.uber.org/goleak"

	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
)

// Main runs the tests of a package, and fails if they leave goroutines behind. Each read of a view runs twice, as it may in a cluster.
func Main(m *testing.M) {
	flag.Parse()
	views.RunTwice = flag.Lookup("test.bench").Value.String() == "" // they would be measured twice
	goleak.VerifyTestMain(m)
}
