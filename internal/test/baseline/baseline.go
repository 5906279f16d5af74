package baseline

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

var record = flag.Bool("baseline.record", false, "add what is new to the baselines")

// A Judge compares the recorded lines with the present. It returns what has broken, and the lines that are new.
type Judge func(recorded []string) (broken, added []string)

// Check fails if a line of testdata/baseline/NAME.txt is neither among lines nor among implied. Implied lines hold
// but are not worth recording, such as the flags of a command under each of its aliases.
func Check(t testing.TB, name string, lines []string, implied ...string) {
	t.Helper()
	CheckWith(t, name, subset(lines, implied))
}

// CheckWith is Check for lines that cannot be compared as texts.
func CheckWith(t testing.TB, name string, judge Judge) {
	t.Helper()
	// A test that has failed may have described only a part, or something wrong.
	if err := check(filepath.Join("testdata", "baseline", name+".txt"), judge, *record && !t.Failed()); err != nil {
		t.Error(err)
	}
}

func subset(lines, implied []string) Judge {
	return func(recorded []string) (broken, added []string) {
		holds := map[string]bool{}
		for _, line := range slices.Concat(lines, implied) {
			holds[line] = true
		}
		for _, line := range recorded {
			if !holds[line] {
				broken = append(broken, line+": removed or changed")
			}
		}
		return broken, lines
	}
}

func check(file string, judge Judge, record bool) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return fmt.Errorf("%w; a new baseline starts as an empty file", err)
	}
	recorded := strings.FieldsFunc(string(text), func(r rune) bool { return r == '\n' || r == '\r' })
	broken, added := judge(recorded)
	switch {
	case len(broken) > 0:
		return fmt.Errorf("programs rely on what %s records, so keep it and deprecate it instead:\n\t%s", file, strings.Join(broken, "\n\t"))
	case !record && len(recorded) == 0:
		return errors.New(file + " is empty; run: make baselines")
	case !record:
		return nil
	}
	all := slices.Concat(recorded, added)
	slices.Sort(all)
	return os.WriteFile(file, []byte(strings.Join(slices.Compact(all), "\n")+"\n"), 0o644)
}
