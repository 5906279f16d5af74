package cli

import (
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard/internal/base/input"
)

// NumberOrWord is a flag value that takes a count, or a word that stands for -1.
type NumberOrWord struct {
	N    *int32
	Word string
}

func (v NumberOrWord) Type() string   { return "N|" + v.Word }
func (v NumberOrWord) String() string { return strconv.Itoa(int(*v.N)) }

func (v NumberOrWord) Set(text string) error {
	if input.Is(text, v.Word) {
		*v.N = -1
		return nil
	}
	n, err := input.Int[int32](text)
	if err != nil || n < 0 {
		return &input.Error{Text: text, Want: fmt.Sprintf("a whole number that is not negative, or %q", v.Word)}
	}
	*v.N = n
	return nil
}

// UnlimitedAttempts is the word for api.UnlimitedAttempts in flags and tables.
const UnlimitedAttempts = "unlimited"

// None is the value of a flag that takes a setting away.
const None = "none"

func ParseRate(flag, text string) (float64, error) {
	n, err := input.Rate(text)
	if err != nil {
		return 0, fmt.Errorf("--%s %w", flag, err)
	}
	if n < 0 || n > 1e9 {
		return 0, fmt.Errorf("--%s %q is out of range: it must be a number from 0 to 1000000000", flag, text)
	}
	return n, nil
}

// ParseTime reads a time. One without a zone is local, as this program prints times.
func ParseTime(text string) (time.Time, error) { return input.Time(text, time.Local) }

// TimeFlag is a flag for ParseTime. pflag's own would read a time without a zone as UTC.
type TimeFlag struct{ At *time.Time }

func (f TimeFlag) Type() string { return "time" }

func (f TimeFlag) Set(text string) (err error) {
	*f.At, err = ParseTime(text)
	return err
}

func (f TimeFlag) String() string {
	if f.At.IsZero() {
		return ""
	}
	return f.At.Format(time.RFC3339Nano)
}

// ZonedTimeFlag is a flag for a time that is read after all flags, because another one can name its zone.
type ZonedTimeFlag struct{ text *string }

func (f *ZonedTimeFlag) Type() string { return "time" }

func (f *ZonedTimeFlag) Set(text string) error {
	f.text = &text
	return nil
}

func (f *ZonedTimeFlag) String() string {
	if f.text == nil {
		return ""
	}
	return *f.text
}

// In reads the time in the zone with that name, or like ParseTime if the name is empty. It is zero if the flag was not given.
func (f *ZonedTimeFlag) In(zone string) (time.Time, error) {
	switch {
	case f.text == nil:
		return time.Time{}, nil
	case zone == "":
		return ParseTime(*f.text)
	}
	local, err := input.Zone(zone)
	if err != nil {
		return time.Time{}, fmt.Errorf("cannot be read in the unknown time zone %.64q; use an IANA name such as Europe/Berlin", zone)
	}
	return input.Time(*f.text, local)
}

// Choice is a flag that takes one of a few words.
type Choice struct {
	Value   *string
	Allowed []string
}

// NewChoice returns a choice whose default is the first word.
func NewChoice(value *string, allowed ...string) *Choice {
	*value = allowed[0]
	return &Choice{Value: value, Allowed: allowed}
}

func (c *Choice) String() string {
	if c.Value == nil {
		return ""
	}
	return *c.Value
}

func (c *Choice) Set(s string) error {
	word, err := input.Choice(s, c.Allowed...)
	if err == nil {
		*c.Value = word
	}
	return err
}

func (c *Choice) Type() string { return "string" }

func KeyFlag(c *cobra.Command, key *string) {
	c.Flags().StringVar(key, "key", "", "the task's `KEY`, to avoid searching all partitions")
}
