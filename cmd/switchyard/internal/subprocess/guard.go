package subprocess

import (
	"bufio"
	"errors"
	"fmt"
	"io"
)

// The worker writes lines to its guard. Each run of a command has a number:
//
//	? RUN 0      the command is about to begin
//	+ RUN GROUP  it runs as this process group
//	- RUN 0      it has ended
//
// A worker that is killed between the first two lines has a command whose group nobody knows. It is found by its
// environment, which has the number as runVariable. So are processes that have left their command's group.

const (
	runVariable = "SWITCHYARD_RUN"
	// maxRunLine is more than any such line needs.
	maxRunLine = 64
)

// leftRuns reads a worker's lines to its guard. It returns the unfinished runs with their process groups, 0 if unknown.
func leftRuns(r io.Reader) (map[uint64]int, error) {
	runs := map[uint64]int{}
	in := bufio.NewReaderSize(r, maxRunLine)
	for {
		line, err := in.ReadSlice('\n')
		if errors.Is(err, bufio.ErrBufferFull) {
			return nil, fmt.Errorf("a line is longer than %d bytes", maxRunLine)
		}
		if err != nil {
			// The worker is gone. It may have died while it wrote, and part of a number is another group's.
			return runs, nil
		}
		var what rune
		var run uint64
		var group int
		_, err = fmt.Sscanf(string(line), "%c %d %d\n", &what, &run, &group)
		switch {
		case err == nil && what == '?' && group == 0:
			runs[run] = 0
		case err == nil && what == '+' && group > 1: // to the kernel, 1 and less are not groups: -1 is every process
			runs[run] = group
		case err == nil && what == '-' && group == 0:
			delete(runs, run)
		default:
			return nil, fmt.Errorf("%q does not describe a command", line)
		}
	}
}
