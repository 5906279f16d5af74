// Package input reads text and values as people save and type them. Flags, settings, HTTP and the console all use it, so a
// form that works in one place works in all. An ordinary form gives the same result as the clean one, and an ambiguous one
// gets an error that names the cause. It is pure; package textfile opens files. See docs/reference/input.md.
package input
