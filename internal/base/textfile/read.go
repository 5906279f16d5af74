package textfile

import (
	"fmt"
	"io"
	"os"

	"github.com/switchyard-dev/switchyard/internal/base/input"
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
	return ReadAll(f, path)
}

// ReadAll is Read for a stream, which errors call path.
func ReadAll(in io.Reader, path string) (string, error) {
	data, err := io.ReadAll(io.LimitReader(in, MaxBytes+1))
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
