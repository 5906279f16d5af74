package baseline

import (
	"regexp"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
)

// A description shows its parts only in its text.
var (
	description = regexp.MustCompile(`^Desc\{fqName: "(\w+)".* constLabels: \{(.*)\}, variableLabels: \{(.*)\}\}$`)
	labelValue  = regexp.MustCompile(`="[^"]*"`)
)

// Metrics returns a line for each of Switchyard's metrics that a collector describes, and one for each of their labels.
// That includes metrics which have no series yet.
func Metrics(c prometheus.Collector) (lines []string) {
	all := make(chan *prometheus.Desc)
	go func() {
		c.Describe(all)
		close(all)
	}()
	for d := range all {
		m := description.FindStringSubmatch(d.String())
		if m == nil || !strings.HasPrefix(m[1], "switchyard_") {
			continue
		}
		lines = append(lines, m[1])
		for label := range strings.SplitSeq(labelValue.ReplaceAllString(m[2], "")+","+m[3], ",") {
			if label != "" {
				lines = append(lines, m[1]+" label "+label)
			}
		}
	}
	return lines
}
