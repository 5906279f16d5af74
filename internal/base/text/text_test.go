package text

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestNumbers(t *testing.T) {
	for _, c := range []struct{ got, want string }{
		{Count(0), "0"},
		{Count(999), "999"},
		{Count(1000), "1,000"},
		{Count(-123), "-123"},
		{Count(int32(-123456)), "-123,456"},
		{Count(int64(math.MinInt64)), "-9,223,372,036,854,775,808"},
		{Plural(0, "task"), "0 tasks"},
		{Plural(1, "task"), "1 task"},
		{Plural(1200, "more worker"), "1,200 more workers"},
		{Counted(1, "task is", "tasks are"), "1 task is"},
		{Counted(2, "task is", "tasks are"), "2 tasks are"},
		{Capital(""), ""},
		{Capital("élan vital"), "Élan vital"},
		{PerSecond(0), "0/s"},
		{PerSecond(0.55249), "0.552/s"},
		{PerSecond(99.99), "100/s"},
		{PerSecond(1199.5), "1,200/s"},
	} {
		assert.Equal(t, c.want, c.got)
	}
}

func TestDurations(t *testing.T) {
	for _, c := range []struct {
		d             time.Duration
		duration, age string
	}{
		{0, "0s", "0s"},
		{1234 * time.Nanosecond, "1.2µs", "0s"},
		{510_094 * time.Microsecond, "510.09ms", "0s"},
		{1254 * time.Millisecond, "1.25s", "1s"},
		{188_600 * time.Millisecond, "3m9s", "3m08s"},
		{47*time.Hour + 5*time.Minute, "47h5m0s", "47h05m"},
		{52 * time.Hour, "52h0m0s", "2d04h"},
	} {
		assert.Equal(t, c.duration, Duration(c.d))
		assert.Equal(t, c.age, Age(c.d))
	}
}

func TestShellWord_quotesWhatAShellWouldInterpret(t *testing.T) {
	for word, want := range map[string]string{
		"mail-2.eu/a:b=c": "mail-2.eu/a:b=c",
		"":                "''",
		"=ls":             "'=ls'",
		"a b":             "'a b'",
		"$(id)":           "'$(id)'",
		"it's":            `'it'\''s'`,
		"é":               "'é'",
	} {
		assert.Equal(t, want, ShellWord(word))
	}
}

func TestCommand(t *testing.T) {
	for _, c := range []struct{ got, want string }{
		{Command("default", "queue resume", []string{"q"}), "switchyard queue resume q"},
		{Command("shop", "task update", []string{"q"}, "--key", "a b"), "switchyard task update q --key 'a b' --namespace shop"},
		{Command("shop", "operation get", []string{"-q", "id"}, "--wait"), "switchyard operation get --wait --namespace shop -- -q id"},
	} {
		assert.Equal(t, c.want, c.got)
	}
}
