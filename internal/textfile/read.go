package textfile

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/switchyard-dev/switchyard/internal/input"
)

// MaxBytes limits a file. It is far more than settings need, and stops a wrong path such as /dev/zero.
const MaxBytes = 16 << 20

// Read returns the text of a file as input.Text does. Errors name the file.
func Read(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, MaxBytes+1))
	if err != nil {
		return "", err
	}
	if len(data) > MaxBytes {
		return "", fmt.Errorf("%s is larger than %d bytes", path, MaxBytes)
	}
	text, err := input.Text(data)
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	return text, nil
}

// YAML returns the root of the one document in text, or nil if that is empty.
func YAML(text string) (*yaml.Node, error) {
	dec := yaml.NewDecoder(strings.NewReader(text))
	var doc yaml.Node
	for {
		var next yaml.Node
		switch err := dec.Decode(&next); {
		case errors.Is(err, io.EOF) && doc.IsZero():
			return nil, nil
		case errors.Is(err, io.EOF):
			return doc.Content[0], nil
		case err != nil:
			return nil, withIndentation(text, err)
		case next.Content[0].Tag == "!!null":
		case !doc.IsZero():
			return nil, errors.New("the file has more than one YAML document")
		default:
			doc = next
		}
	}
}

// withIndentation adds the cause that the library does not name, and that an editor does not show.
func withIndentation(text string, err error) error {
	for i, line := range strings.Split(text, "\n") {
		if rest := strings.TrimLeft(line, " "); strings.HasPrefix(rest, "\t") {
			return fmt.Errorf("%w; line %d is indented with a tab, but YAML needs spaces", err, i+1)
		}
	}
	return err
}
