package queuecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/input"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

// addSettingFlags adds a flag for each setting to c. The function that it returns builds the config from the flags
// that were given, with their paths as an update mask.
func addSettingFlags(c *cobra.Command, create bool) func() (*v1.QueueConfig, []string, error) {
	fs, apply := c.Flags(), map[string]func(*v1.QueueConfig) error{}
	// Scripts may use the former name, which seemed to be about --key.
	fs.SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		if name == "key-rate-limit" {
			name = "fairness-rate-limit"
		}
		return pflag.NormalizedName(name)
	})
	for _, s := range settings {
		if s.parser == nil {
			s.parser = parseByType
		}
		if s.flag != "" && (!create || s.flag != fairnessClear) {
			apply[s.flag] = s.parser(fs, s)
		}
	}
	return func() (cfg *v1.QueueConfig, paths []string, err error) {
		cfg = &v1.QueueConfig{}
		// A lone "none" sends no fairness keys, which clears them all.
		weights, _ := fs.GetStringArray("fairness-weight")
		clearAll := len(weights) == 1 && input.Is(weights[0], cli.None) && !fs.Changed("fairness-limit")
		for _, s := range settings {
			if !fs.Changed(s.flag) {
				continue
			}
			if paths = append(paths, s.path); clearAll && s.path == "fairness_keys" {
				continue
			}
			if err := apply[s.flag](cfg); err != nil {
				return nil, nil, err
			}
		}
		// The cap works without scaling, and so do fixed partitions beside it.
		working := &v1.QueueScaling{BacklogCap: cfg.Scaling.GetBacklogCap()}
		if working.BacklogCap > 0 {
			working.FixedPartitions = cfg.Scaling.GetFixedPartitions()
		}
		if s := cfg.Scaling; create && s != nil && s.Mode == v1.QueueScaling_MODE_UNSPECIFIED && !proto.Equal(s, working) {
			return nil, nil, errors.New("add --scaling on, off or shadow: the other scaling flags have no effect without it")
		}
		return cfg, slices.Compact(paths), nil
	}
}

// requireSettings fails if the server lacks the feature of a setting among paths.
func requireSettings(ctx context.Context, a *cli.App, paths []string) error {
	for _, s := range settings {
		if s.feature != "" && slices.Contains(paths, s.path) {
			if err := a.Require(ctx, s.feature, "--"+s.flag); err != nil {
				return err
			}
		}
	}
	return nil
}

// in returns the setting's field and the message that holds it, which it creates if necessary.
func (s setting) in(cfg *v1.QueueConfig) (protoreflect.Message, protoreflect.FieldDescriptor) {
	m, name := cfg.ProtoReflect(), s.path
	if parent, child, nested := strings.Cut(s.path, "."); nested {
		m, name = m.Mutable(m.Descriptor().Fields().ByTextName(parent)).Message(), child
	}
	return m, m.Descriptor().Fields().ByTextName(name)
}

func (s setting) set(cfg *v1.QueueConfig, value any) {
	m, field := s.in(cfg)
	m.Set(field, protoreflect.ValueOf(value))
}

func parseByType(fs *pflag.FlagSet, s setting) func(*v1.QueueConfig) error {
	switch _, field := s.in(&v1.QueueConfig{}); field.Kind() {
	case protoreflect.BoolKind:
		return copyOf(s, fs.Bool(s.flag, false, s.usage))
	case protoreflect.Int32Kind:
		return copyOf(s, fs.Int32(s.flag, 0, s.usage))
	case protoreflect.Int64Kind:
		return copyOf(s, fs.Int64(s.flag, 0, s.usage))
	case protoreflect.DoubleKind:
		return copyOf(s, fs.Float64(s.flag, 0, s.usage))
	case protoreflect.StringKind:
		return copyOf(s, fs.String(s.flag, "", s.usage))
	}
	d := fs.Duration(s.flag, 0, s.usage)
	return func(cfg *v1.QueueConfig) error {
		if *d != 0 || s.keepZero {
			s.set(cfg, durationpb.New(*d).ProtoReflect())
		}
		return nil
	}
}

func copyOf[T any](s setting, value *T) func(*v1.QueueConfig) error {
	return func(cfg *v1.QueueConfig) error {
		s.set(cfg, *value)
		return nil
	}
}

// countOr parses a count or a word. "none" leaves the field unset, and any other word sets it to -1.
func countOr(word string) parser {
	return func(fs *pflag.FlagSet, s setting) func(*v1.QueueConfig) error {
		var n int32
		fs.Var(cli.NumberOrWord{N: &n, Word: word}, s.flag, s.usage)
		return func(cfg *v1.QueueConfig) error {
			if n >= 0 || word != cli.None {
				s.set(cfg, n)
			}
			return nil
		}
	}
}

func parseRateLimit(fs *pflag.FlagSet, s setting) func(*v1.QueueConfig) error {
	value := fs.String(s.flag, "", s.usage)
	return func(cfg *v1.QueueConfig) error {
		if input.Is(*value, cli.None) {
			return nil
		}
		rate, err := cli.ParseRate(s.flag, *value)
		if wrong, ok := errors.AsType[*input.Error](err); ok {
			wrong.Want += `, or "none"`
			return fmt.Errorf("--%s %w", s.flag, wrong)
		}
		s.set(cfg, rate)
		return err
	}
}

func parseScalingMode(fs *pflag.FlagSet, s setting) func(*v1.QueueConfig) error {
	modes := map[string]v1.QueueScaling_Mode{
		"": v1.QueueScaling_MODE_UNSPECIFIED, "on": v1.QueueScaling_MODE_ON, "off": v1.QueueScaling_MODE_OFF, "shadow": v1.QueueScaling_MODE_SHADOW,
	}
	name := fs.String(s.flag, "", s.usage)
	return func(cfg *v1.QueueConfig) error {
		mode, ok := modes[input.Respell(*name, "on", "off", "shadow")]
		if !ok {
			return fmt.Errorf("--scaling must be on, off or shadow, not %q", *name)
		}
		s.set(cfg, mode.Number())
		return nil
	}
}

func parseRules(fs *pflag.FlagSet, s setting) func(*v1.QueueConfig) error {
	items := fs.StringSlice(s.flag, nil, s.usage)
	return func(cfg *v1.QueueConfig) error {
		m, field := s.in(cfg)
		for _, item := range *items {
			window, rate, _ := strings.Cut(item, "=")
			d, err1 := input.Duration(window)
			r, err2 := input.Number(rate)
			if err1 != nil || err2 != nil {
				return fmt.Errorf("--%s takes WINDOW=RATE, like 1m=2000, not %q", s.flag, item)
			}
			m.Mutable(field).List().Append(protoreflect.ValueOf((&v1.QueueScaling_Rule{Window: durationpb.New(d), Rate: r}).ProtoReflect()))
		}
		return nil
	}
}

// each parses a repeatable flag.
func each(set func(cfg *v1.QueueConfig, item string) error) parser {
	return func(fs *pflag.FlagSet, s setting) func(*v1.QueueConfig) error {
		items := fs.StringArray(s.flag, nil, s.usage)
		return func(cfg *v1.QueueConfig) (err error) {
			for _, item := range *items {
				err = cmp.Or(err, set(cfg, item))
			}
			return err
		}
	}
}

// fairnessKey parses KEY=NUMBER, and returns the key's entry in cfg.
func fairnessKey(cfg *v1.QueueConfig, flag, item string) (*v1.FairnessKey, float64, error) {
	at := strings.LastIndexByte(item, '=') // The key may contain one too.
	if at < 0 {
		return nil, 0, fmt.Errorf("--%s %q is not KEY=NUMBER", flag, item)
	}
	i := slices.IndexFunc(cfg.FairnessKeys, func(k *v1.FairnessKey) bool { return k.Key == item[:at] })
	if i < 0 {
		i, cfg.FairnessKeys = len(cfg.FairnessKeys), append(cfg.FairnessKeys, &v1.FairnessKey{Key: item[:at]})
	}
	n, err := cli.ParseRate(flag, item[at+1:])
	return cfg.FairnessKeys[i], n, err
}

func setFairnessWeight(cfg *v1.QueueConfig, item string) error {
	k, n, err := fairnessKey(cfg, "fairness-weight", item)
	if err != nil || n == 0 {
		return cmp.Or(err, fmt.Errorf("--fairness-weight %q: a weight must be greater than 0", item))
	}
	k.Weight = n
	return nil
}

func setFairnessLimit(cfg *v1.QueueConfig, item string) error {
	k, n, err := fairnessKey(cfg, "fairness-limit", item)
	if err == nil {
		k.RateLimit = &n
	}
	return err
}

func clearFairnessKey(cfg *v1.QueueConfig, key string) error {
	cfg.FairnessKeys = append(cfg.FairnessKeys, &v1.FairnessKey{Key: key})
	return nil
}

func setKeyOverride(cfg *v1.QueueConfig, item string) error {
	var n int32
	at := strings.LastIndexByte(item, '=') // The key may contain one too.
	if at < 0 || (cli.NumberOrWord{N: &n, Word: cli.None}).Set(item[at+1:]) != nil {
		return fmt.Errorf("--key-override %q is not KEY=NUMBER or KEY=none", item)
	}
	override := &v1.KeyOverride{Key: item[:at]}
	if n >= 0 {
		override.Concurrency = &n
	}
	cfg.KeyOverrides = append(cfg.KeyOverrides, override)
	return nil
}

// maxKeysShown limits the lines of one setting.
const maxKeysShown = 20

// printSettings shows the effective settings, and marks those that the queue does not set itself.
func printSettings(t *cli.Table, own, effective *v1.QueueConfig) {
	// An older server reports only the queue's own settings.
	own, effective = proto.CloneOf(cmp.Or(own, &v1.QueueConfig{})), proto.CloneOf(cmp.Or(effective, own, &v1.QueueConfig{}))
	for _, s := range settings {
		if s.label == "" {
			continue
		}
		suffix := ""
		if m, field := s.in(own); !m.Has(field) {
			suffix = " (default)"
		}
		lines := s.lines(effective)
		for _, line := range lines[:min(len(lines), maxKeysShown)] {
			t.Field(s.label, line+suffix)
		}
		if more := len(lines) - maxKeysShown; more > 0 {
			t.Field("", fmt.Sprintf("and %d more", more))
		}
	}
}

func (s setting) lines(cfg *v1.QueueConfig) []string {
	if s.show != nil {
		return s.show(cfg)
	}
	m, field := s.in(cfg)
	value := m.Get(field).String()
	switch field.Kind() {
	case protoreflect.Int32Kind, protoreflect.Int64Kind:
		value = text.Count(m.Get(field).Int())
	case protoreflect.MessageKind:
		value = m.Get(field).Message().Interface().(*durationpb.Duration).AsDuration().String()
	}
	return lineIf(m.Has(field), value)
}
