package main

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/text"
)

// scalingFlags say how a queue's number of partitions follows the load.
type scalingFlags struct {
	mode                string
	least, most, fixed  int32
	up, down            []string
	base, reset, capped int64
}

// scalingPaths are the fields of QueueScaling, by the flags that set them.
var scalingPaths = map[string]string{
	"scaling": "mode", "scale-up": "up", "scale-down": "down",
	"min-partitions": "min_partitions", "max-partitions": "max_partitions", "fixed-partitions": "fixed_partitions",
	"backlog-base": "backlog_base", "backlog-reset": "backlog_reset", "backlog-cap": "backlog_cap",
}

func (f *scalingFlags) add(c *cobra.Command) {
	fs := c.Flags()
	fs.StringVar(&f.mode, "scaling", "", "adapt the number of partitions to the load: `MODE` on, off or shadow (only report)")
	fs.Int32Var(&f.least, "min-partitions", 0, "scaling: minimum number of partitions (default 1)")
	fs.Int32Var(&f.most, "max-partitions", 0, "scaling: maximum number of partitions (default 64)")
	fs.Int32Var(&f.fixed, "fixed-partitions", 0, "scaling: fixed number of partitions, regardless of the load")
	fs.StringSliceVar(&f.up, "scale-up", nil, "scaling: add partitions above this rate per partition, `WINDOW=RATE` (default 10s=4000,1m=2000)")
	fs.StringSliceVar(&f.down, "scale-down", nil, "scaling: remove partitions below this rate per partition, `WINDOW=RATE` (default 5m=1000)")
	fs.Int64Var(&f.base, "backlog-base", 0, "scaling: add a partition for each one whose backlog exceeds this")
	fs.Int64Var(&f.reset, "backlog-reset", 0, "scaling: remove an added partition when the backlog falls below this (default half of --backlog-base)")
	fs.Int64Var(&f.capped, "backlog-cap", 0, "scaling: send new tasks to other partitions above this backlog, and poll by backlog")
}

// config fills in what was given and returns the paths of that.
func (f *scalingFlags) config(c *cobra.Command, cfg *v1.QueueConfig) (paths []string, err error) {
	for flag, path := range scalingPaths {
		if c.Flags().Changed(flag) {
			paths = append(paths, "scaling."+path)
		}
	}
	if len(paths) == 0 {
		return nil, nil
	}
	s := &v1.QueueScaling{MinPartitions: f.least, MaxPartitions: f.most, FixedPartitions: f.fixed, BacklogBase: f.base, BacklogReset: f.reset, BacklogCap: f.capped}
	switch f.mode {
	case "on":
		s.Mode = v1.QueueScaling_MODE_ON
	case "off":
		s.Mode = v1.QueueScaling_MODE_OFF
	case "shadow":
		s.Mode = v1.QueueScaling_MODE_SHADOW
	case "":
		if c.Name() == "create" {
			return nil, fmt.Errorf("add --scaling on, off or shadow: the other scaling flags have no effect without it")
		}
	default:
		return nil, fmt.Errorf("--scaling must be on, off or shadow, not %q", f.mode)
	}
	if s.Up, err = scalingRules("scale-up", f.up); err == nil {
		s.Down, err = scalingRules("scale-down", f.down)
	}
	if err != nil {
		return nil, err
	}
	cfg.Scaling = s
	return paths, nil
}

func scalingRules(flag string, texts []string) ([]*v1.QueueScaling_Rule, error) {
	var rules []*v1.QueueScaling_Rule
	for _, text := range texts {
		window, rate, ok := strings.Cut(text, "=")
		d, err1 := time.ParseDuration(window)
		r, err2 := strconv.ParseFloat(rate, 64)
		if !ok || err1 != nil || err2 != nil {
			return nil, fmt.Errorf("--%s takes WINDOW=RATE, like 1m=2000, not %q", flag, text)
		}
		rules = append(rules, &v1.QueueScaling_Rule{Window: durationpb.New(d), Rate: r})
	}
	return rules, nil
}

// scalingField writes what scaling does.
func scalingField(t *table, q *v1.Queue, s *v1.QueueScalingStatus) {
	mode := scalingMode(q.GetConfig().GetScaling().GetMode())
	switch {
	case q.GetConfig().GetScaling() == nil && s.GetTarget() == 0:
	case s.GetTarget() > 0:
		t.field("Scaling", fmt.Sprintf("%s, target %s (highest so far %s), %s added", mode, text.Count(s.GetTarget()), text.Count(s.GetLargest()), text.PerSecond(s.GetAddRate())))
	case s.GetShadowTarget() > 0:
		t.field("Scaling", fmt.Sprintf("%s, would set %s, %s added", mode, text.Count(s.GetShadowTarget()), text.PerSecond(s.GetAddRate())))
	default:
		t.field("Scaling", mode)
	}
}

// scalingSettingsFields writes the settings of scaling, if the queue has any.
func scalingSettingsFields(t *table, s *v1.QueueScaling) {
	number := func(name string, n int64) {
		if n > 0 {
			t.field(name, text.Count(n))
		}
	}
	rules := func(name string, all []*v1.QueueScaling_Rule) {
		var texts []string
		for _, r := range all {
			texts = append(texts, fmt.Sprintf("%g/s over %v", r.GetRate(), r.GetWindow().AsDuration()))
		}
		t.field(name, strings.Join(texts, ", "))
	}
	number("Min partitions", int64(s.GetMinPartitions()))
	number("Max partitions", int64(s.GetMaxPartitions()))
	number("Fixed partitions", int64(s.GetFixedPartitions()))
	rules("Scale up above", s.GetUp())
	rules("Scale down below", s.GetDown())
	number("Backlog base", s.GetBacklogBase())
	number("Backlog reset", s.GetBacklogReset())
	number("Backlog cap", s.GetBacklogCap())
}

func scalingMode(m v1.QueueScaling_Mode) string {
	switch m {
	case v1.QueueScaling_MODE_ON:
		return "on"
	case v1.QueueScaling_MODE_SHADOW:
		return "shadow"
	}
	return "off"
}

type ruleView struct {
	Window float64 `json:"window_seconds"`
	Rate   float64 `json:"rate"`
}

type scalingView struct {
	Mode   string     `json:"mode"`
	Min    int32      `json:"min_partitions,omitempty"`
	Max    int32      `json:"max_partitions,omitempty"`
	Fixed  int32      `json:"fixed_partitions,omitempty"`
	Up     []ruleView `json:"up,omitempty"`
	Down   []ruleView `json:"down,omitempty"`
	Base   int64      `json:"backlog_base,omitempty"`
	Reset  int64      `json:"backlog_reset,omitempty"`
	Capped int64      `json:"backlog_cap,omitempty"`
}

type scalingStatusView struct {
	Target  int32   `json:"target,omitempty"`
	Largest int32   `json:"largest,omitempty"`
	Shadow  int32   `json:"shadow_target,omitempty"`
	AddRate float64 `json:"add_rate"`
}

func viewScaling(s *v1.QueueScaling) *scalingView {
	if s == nil {
		return nil
	}
	rules := func(from []*v1.QueueScaling_Rule) (out []ruleView) {
		for _, r := range from {
			out = append(out, ruleView{r.GetWindow().AsDuration().Seconds(), r.GetRate()})
		}
		return out
	}
	return &scalingView{scalingMode(s.GetMode()), s.GetMinPartitions(), s.GetMaxPartitions(), s.GetFixedPartitions(), rules(s.GetUp()), rules(s.GetDown()),
		s.GetBacklogBase(), s.GetBacklogReset(), s.GetBacklogCap()}
}

func viewScalingStatus(s *v1.QueueScalingStatus) *scalingStatusView {
	if s == nil {
		return nil
	}
	return &scalingStatusView{s.GetTarget(), s.GetLargest(), s.GetShadowTarget(), s.GetAddRate()}
}
