package source

import (
	"errors"
	"fmt"
	"go/ast"
	"regexp"
	"strings"
)

const prometheus = "github.com/prometheus/client_golang/prometheus"

// metricMaker matches the functions of package prometheus that decide a metric's type.
var metricMaker = regexp.MustCompile(`^(?:Must)?New(?:Const)?(Counter|Gauge|Histogram|Summary|Metric)(?:Vec|Func)?$`)

// valueTypes are the values of prometheus.ValueType.
var valueTypes = map[string]string{"1": "counter", "2": "gauge", "3": "untyped"}

// MetricTypes returns a line with the name and the type of each metric that the package makes.
func (p *Package) MetricTypes() (lines []string, err error) {
	for _, call := range p.calls {
		path, name := p.callee(call)
		if m := metricMaker.FindStringSubmatch(name); m != nil && path == prometheus {
			found := p.metricsOf(call, strings.ToLower(m[1]), call, nil)
			if len(found) == 0 {
				err = errors.Join(err, fmt.Errorf("%v: cannot tell the name and type of this metric; make them of constants", p.fset.Position(call.Pos())))
			}
			lines = append(lines, found...)
		}
	}
	return lines, err
}

// metricsOf goes from a call that makes a metric to the callers of the helpers around it, until name and type are known.
func (p *Package) metricsOf(maker *ast.CallExpr, kind string, at ast.Node, params bindings) (lines []string) {
	for _, name := range p.constants(maker.Args[0], params, 0) {
		if kind != "metric" {
			lines = append(lines, name+" "+kind)
			continue
		}
		for _, value := range p.constants(maker.Args[1], params, 0) {
			lines = append(lines, name+" "+valueTypes[value])
		}
	}
	if len(lines) > 0 {
		return lines
	}
	for _, call := range p.calls {
		for _, f := range p.targets(call) {
			if more := params.with(p.arguments(f, call)); within(f.Body, at.Pos()) && len(more) > len(params) {
				lines = append(lines, p.metricsOf(maker, kind, call, more)...)
			}
		}
	}
	return lines
}
