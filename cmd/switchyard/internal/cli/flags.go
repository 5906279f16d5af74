package cli

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
)

// NumberOrWord is a flag value that takes a count, or a word that stands for -1.
type NumberOrWord struct {
	N    *int32
	Word string
}

func (v NumberOrWord) Type() string   { return "N|" + v.Word }
func (v NumberOrWord) String() string { return strconv.Itoa(int(*v.N)) }

func (v NumberOrWord) Set(text string) error {
	if text == v.Word {
		*v.N = -1
		return nil
	}
	n, err := strconv.ParseUint(text, 10, 31)
	if err != nil {
		return fmt.Errorf("it must be a whole number that is not negative, or %q", v.Word)
	}
	*v.N = int32(n)
	return nil
}

// UnlimitedAttempts is the word for api.UnlimitedAttempts in flags and tables.
const UnlimitedAttempts = "unlimited"

// None is the value of a flag that takes a setting away.
const None = "none"

func ParseRate(flag, text string) (float64, error) {
	n, err := strconv.ParseFloat(text, 64)
	if err != nil || !(n >= 0) || n > 1e9 {
		return 0, fmt.Errorf("--%s %q is out of range: it must be a number from 0 to 1000000000", flag, text)
	}
	return n, nil
}

var errNoTime = errors.New(`not a time like 2030-01-02T15:04:05Z, or "2030-01-02 15:04:05" in the local zone`)

// ParseTime reads a time in RFC 3339, or in the local form in which this program prints times.
func ParseTime(text string) (time.Time, error) {
	for _, layout := range []string{time.RFC3339, time.DateTime} {
		if at, err := time.ParseInLocation(layout, text, time.Local); err == nil {
			return at, nil
		}
	}
	return time.Time{}, errNoTime
}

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
	if !slices.Contains(c.Allowed, s) {
		return fmt.Errorf("must be %s", strings.Join(c.Allowed, " or "))
	}
	*c.Value = s
	return nil
}

func (c *Choice) Type() string { return "string" }

func KeyFlag(c *cobra.Command, key *string) {
	c.Flags().StringVar(key, "key", "", "the task's `KEY`, to avoid searching all partitions")
}
