package mutant

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// Mutant is one fault.
type Mutant struct {
	Name, Scenario    string
	TestPackage, Test string
	Placement         string // if the fault needs a certain one
	Simulated         bool
	Shows             *regexp.Regexp
	Edits             []Edit
}

// ReadAll reads the mutants of the source tree at root.
func ReadAll(root string) (mutants []Mutant, err error) {
	files, err := filepath.Glob(filepath.Join(root, "internal", "test", "faults", "testdata", "mutants", "*.txt"))
	if err != nil {
		return nil, err
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		m, err := parse(string(text), root)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		m.Name = strings.TrimSuffix(filepath.Base(file), ".txt")
		mutants = append(mutants, m)
	}
	return mutants, nil
}

func parse(text, root string) (m Mutant, err error) {
	var now *Edit
	for line := range strings.Lines(text) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), ": ")
		switch {
		case strings.TrimSpace(line) == "", line[0] == '#':
		case now != nil && strings.ContainsRune(" +-", rune(line[0])):
			if line[0] != '+' {
				now.Old += line[1:]
			}
			if line[0] != '-' {
				now.New += line[1:]
			}
		case key == "file":
			m.Edits = append(m.Edits, Edit{File: filepath.Join(root, filepath.FromSlash(value))})
			now = &m.Edits[len(m.Edits)-1]
		case key == "scenario":
			m.Scenario = value
		case key == "test":
			m.TestPackage, m.Test, _ = strings.Cut(value, " ")
		case key == "placement":
			m.Placement = value
		case key == "simulator" && value == "finds":
			m.Simulated = true
		case key == "shows":
			if m.Shows, err = regexp.Compile(value); err != nil {
				return m, err
			}
		default:
			return m, fmt.Errorf("what does %q mean?", line)
		}
	}
	if (m.Scenario == "") == (m.Test == "") || m.Shows == nil || len(m.Edits) == 0 {
		return m, errors.New("a mutant needs either a scenario or a test, what that shows, and edits")
	}
	return m, nil
}

// Edit replaces a part of a file, which must be there exactly once.
type Edit struct{ File, Old, New string }

// Apply makes edits in an overlay, which has the texts of their files, or not yet.
func Apply(files map[string]string, edits ...Edit) error {
	for _, e := range edits {
		text, ok := files[e.File]
		if !ok {
			b, err := os.ReadFile(e.File)
			if err != nil {
				return err
			}
			text = string(b)
		}
		if n := strings.Count(text, e.Old); n != 1 {
			return fmt.Errorf("%s: found %d times: the old text must be there exactly once:\n%s", e.File, n, e.Old)
		}
		files[e.File] = strings.Replace(text, e.Old, e.New, 1)
	}
	return nil
}
