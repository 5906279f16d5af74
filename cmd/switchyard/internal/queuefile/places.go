package queuefile

import (
	"slices"
	"strings"
)

// Place is where something stands in a file.
type Place struct {
	// Line is 0 if it is not in the file.
	Line int
	// Key is empty for a queue or a schedule as a whole.
	Key string
}

// owner names a queue, or one of its schedules.
type owner struct{ queue, schedule string }

// block has the lines of a queue or a schedule.
type block struct {
	line int
	keys []placedKey
}

type placedKey struct {
	Place
	paths []string
}

// Find returns the place of a field, as the server names it, of a queue or a schedule. If the file does not set
// that field, it returns the place of the queue or the schedule.
func (f *File) Find(queue, schedule, field string) Place {
	b := f.blocks[owner{queue, schedule}]
	field = strings.TrimPrefix(field, "config.")
	// The server names the fields of a schedule's task as it does those of any task.
	for _, name := range []string{field, "task." + field} {
		for _, k := range b.keys {
			if slices.ContainsFunc(k.paths, func(path string) bool { return overlap(path, name) }) {
				return k.Place
			}
		}
	}
	return Place{Line: b.line}
}

// overlap reports whether two paths are the same, or one leads into the other.
func overlap(a, b string) bool {
	return a == b || strings.HasPrefix(a, b+".") || strings.HasPrefix(b, a+".")
}
