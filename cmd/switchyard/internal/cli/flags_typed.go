package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/switchyard-dev/switchyard/internal/base/input"
	"github.com/switchyard-dev/switchyard/internal/base/textfile"
)

// A respelling turns what was typed into the one form that pflag reads correctly.
type respelling func(text string) (string, error)

func printed[T any](parse func(string) (T, error)) respelling {
	return func(text string) (string, error) {
		value, err := parse(text)
		return fmt.Sprint(value), err
	}
}

// respellings are chosen by the name of a flag's value in the help, such as FILE, or else by its type.
var respellings = map[string]respelling{
	"duration": printed(input.Duration), "bool": printed(input.Bool), "float64": printed(input.Number),
	"int": printed(input.Int[int]), "int32": printed(input.Int[int32]), "int64": printed(input.Int[int64]),
	"uint": printed(input.Int[uint]), "uint32": printed(input.Int[uint32]), "uint64": printed(input.Int[uint64]),
	"stringSlice": withoutSpacesAtCommas,

	"int SIZE": printed(input.Size[int]), "int64 SIZE": printed(input.Size[int64]),
	"string FILE": textfile.ExpandHome, "string DIR": textfile.ExpandHome,
	"string ZONE": func(text string) (string, error) { return input.ZoneName(text), nil },
}

// withoutSpacesAtCommas keeps empty items, which commands refuse, and leaves lists with quotes to pflag.
func withoutSpacesAtCommas(text string) (string, error) {
	items := strings.Split(text, ",")
	if len(items) == 1 || strings.Contains(text, `"`) {
		return text, nil
	}
	return strings.Join(Map(items, strings.TrimSpace), ","), nil
}

type typedValue struct {
	pflag.Value
	respell respelling
}

func (v typedValue) Set(text string) error {
	text, err := v.respell(text)
	if err != nil {
		return err
	}
	return v.Value.Set(text)
}

type typedList struct {
	typedValue
	pflag.SliceValue
}

// ReadAsTyped makes the flags of a command, and of all below it, read their values with package input. Commands declare
// their flags with pflag's own types, so none can be forgotten.
func ReadAsTyped(c *cobra.Command) {
	c.Flags().VisitAll(readAsTyped)
	c.PersistentFlags().VisitAll(readAsTyped)
	for _, sub := range c.Commands() {
		ReadAsTyped(sub)
	}
}

func readAsTyped(f *pflag.Flag) {
	name, _ := pflag.UnquoteUsage(f)
	respell := respellings[f.Value.Type()+" "+name]
	if respell == nil {
		respell = respellings[f.Value.Type()]
	}
	switch v := f.Value.(type) {
	case typedValue, typedList: // Commands can share a flag.
	case pflag.SliceValue:
		if respell != nil {
			f.Value = typedList{typedValue{f.Value, respell}, v}
		}
	default:
		if respell != nil {
			f.Value = typedValue{f.Value, respell}
		}
	}
}

// hideZeroDefaults keeps "(default 0s)" out of the help. pflag does that only for its own type of duration.
func hideZeroDefaults(root *cobra.Command) {
	usage := root.UsageFunc()
	root.SetUsageFunc(func(c *cobra.Command) error {
		c.Flags().VisitAll(func(f *pflag.Flag) {
			if f.DefValue == "0s" || f.DefValue == "[]" {
				f.DefValue = ""
			}
		})
		return usage(c)
	})
}
