package queuefile

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"

	"go.yaml.in/yaml/v3"
	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// YAML returns the text of the file. It leaves out defaults.
func (f *File) YAML() ([]byte, error) {
	var out bytes.Buffer
	enc := yaml.NewEncoder(&out)
	enc.SetIndent(2)
	err := enc.Encode(f.node())
	err = cmp.Or(err, enc.Close())
	return out.Bytes(), err
}

// JSON returns the same document as JSON, which Parse reads too.
func (f *File) JSON() (json.RawMessage, error) { return appendJSON(nil, entry{value: f.node()}) }

func (f *File) node() *yaml.Node {
	var top, limits, queues pairs
	if f.Namespace != "" {
		top.add("namespace", quoted(f.Namespace))
	}
	for _, l := range f.Limits {
		limits.add(l.Name, writeKeys(l.Config, limitKeys).node())
	}
	top.add(limitsKey, limits.orNil())
	for _, d := range f.Queues {
		var schedules pairs
		for _, s := range d.Schedules {
			schedules.add(s.Name, writeKeys(s.Spec, scheduleKeys).node())
		}
		settings := writeKeys(d.Config, queueKeys)
		settings.add(schedulesKey, schedules.orNil())
		queues.add(d.Name, settings.node())
	}
	top.add("queues", queues.node())
	return top.node()
}

func writeKeys[M proto.Message](m M, keys []key[M]) (p pairs) {
	for _, k := range keys {
		p.add(k.name, k.write(m))
	}
	return p
}

// Difference is a key whose value changes. From and To are nil for the default.
type Difference struct {
	Key      string
	From, To json.RawMessage
}

// QueueDifferences returns the keys that stand for the paths in which the settings of a queue differ. from may be nil.
func QueueDifferences(from, to *v1.QueueConfig, paths []string) []Difference {
	return differences(from, to, queueKeys, paths)
}

// ScheduleDifferences is the same for a schedule.
func ScheduleDifferences(from, to *v1.ScheduleSpec, paths []string) []Difference {
	return differences(from, to, scheduleKeys, paths)
}

func differences[M proto.Message](from, to M, keys []key[M], paths []string) (all []Difference) {
	unknown := slices.Clone(paths)
	for _, k := range keys {
		covers := func(path string) bool { return slices.Contains(k.paths, path) }
		if !slices.ContainsFunc(paths, covers) {
			continue
		}
		unknown = slices.DeleteFunc(unknown, covers)
		if d := (Difference{k.name, asJSON(k.write(from)), asJSON(k.write(to))}); !bytes.Equal(d.From, d.To) {
			all = append(all, d)
		}
	}
	// A newer server can have more settings.
	for _, path := range unknown {
		all = append(all, Difference{Key: path, From: json.RawMessage(`"unknown"`)})
	}
	return all
}

func asJSON(n *yaml.Node) json.RawMessage {
	if n == nil {
		return nil
	}
	out, _ := appendJSON(nil, entry{value: n}) // What a key writes is always valid.
	return out
}
