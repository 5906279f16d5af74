package queuecmd

import (
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func TestSettings_coverEveryFieldOfTheConfig(t *testing.T) {
	var walk func(m protoreflect.MessageDescriptor, prefix string)
	walk = func(m protoreflect.MessageDescriptor, prefix string) {
		for i := range m.Fields().Len() {
			f := m.Fields().Get(i)
			path := prefix + f.TextName()
			if path == "retry" || path == "scaling" {
				walk(f.Message(), path+".")
				continue
			}
			assert.True(t, slices.ContainsFunc(settings, func(s setting) bool { return s.path == path && s.flag != "" }), "%s has no flag", path)
		}
	}
	walk((&v1.QueueConfig{}).ProtoReflect().Descriptor(), "")
}

func TestSettings_flagsBecomeAConfigAndAMask(t *testing.T) {
	for _, c := range []struct{ flags, config, paths string }{
		{"--max-attempts unlimited --ttl 1m", "max_attempts:-1 time_to_live{seconds:60}", "max_attempts time_to_live"},
		{"--jitter 0 --backoff 0", "retry{initial_backoff{} jitter:0}", "retry.initial_backoff retry.jitter"},
		{"--concurrency 0 --key-concurrency none --dead-max-age 0", "concurrency:0", "concurrency key_concurrency dead_max_age"},
		{"--rate-limit none --key-rate-limit 0", "key_rate_limit:0", "rate_limit key_rate_limit"},
		{"--scale-up 1m=5 --scaling shadow", "scaling{mode:MODE_SHADOW up{window{seconds:60} rate:5}}", "scaling.mode scaling.up"},
		{"--fairness-weight a=b=2 --fairness-limit a=b=0 --fairness-clear c", `fairness_keys{key:"a=b" weight:2 rate_limit:0} fairness_keys{key:"c"}`, "fairness_keys"},
		{"--fairness-weight none", "", "fairness_keys"},
		{"--key-override a=0 --key-override b=none", `key_overrides{key:"a" concurrency:0} key_overrides{key:"b"}`, "key_overrides"},
	} {
		command, want := &cobra.Command{}, &v1.QueueConfig{}
		config := addSettingFlags(command, false)
		require.NoError(t, command.ParseFlags(strings.Fields(c.flags)))
		require.NoError(t, prototext.Unmarshal([]byte(c.config), want))
		got, paths, err := config()
		require.NoError(t, err)
		assert.True(t, proto.Equal(want, got), "%s gives %v", c.flags, got)
		assert.Equal(t, strings.Fields(c.paths), paths)
	}
}
