package grpcbalance

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/baseline"
)

// The parser has no list of its keys, so every word of its source is tried. A key is known if a list is refused as its value.
func TestBaseline_serviceConfig(t *testing.T) {
	text, err := os.ReadFile("options.go")
	require.NoError(t, err)
	words := slices.Compact(slices.Sorted(slices.Values(regexp.MustCompile(`"([a-z]\w*|\d+%)"`).FindAllString(string(text), -1))))
	var lines []string
	for _, k := range kinds {
		// probe describes the keys of the object at path, which stands for %s in the options.
		var probe func(path, options string) (found bool)
		probe = func(path, options string) (found bool) {
			for _, word := range words {
				key, around := path+strings.Trim(word, `"`), strings.Replace(options, "%s", "{"+word+": %s}", 1)
				takes := func(value string) bool {
					_, err := k.parse(json.RawMessage(strings.Replace(around, "%s", value, 1)))
					return err == nil || !strings.Contains(err.Error(), fmt.Sprintf("field %q is ", key))
				}
				if takes("[]") {
					continue
				}
				if found = true; probe(key+".", around) {
					continue
				}
				values := []string{`true`, `1`, `0.5`, `"10s"`, `"text"`}
				if !takes(`"text"`) {
					values = append(values, words...)
				}
				for _, value := range values {
					if takes(value) {
						lines = append(lines, k.name+" "+key+" takes "+value)
					}
				}
			}
			return found
		}
		probe("", "%s")
	}
	baseline.Check(t, "service_config", lines)
}
