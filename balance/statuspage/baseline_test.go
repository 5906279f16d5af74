package statuspage

import (
	"reflect"
	"testing"

	"github.com/switchyard-dev/switchyard/internal/test/baseline"
)

func TestBaseline_json(t *testing.T) {
	baseline.Check(t, "json", baseline.Keys("json", "", reflect.TypeFor[view]()))
}
