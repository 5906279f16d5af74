// Package taskquery is the search for tasks as people write it. A query is a list of conditions that can be typed, kept in
// a URL, shown one by one, sent to the server as a filter, and copied as a command. The names of the conditions are those
// of the flags of "switchyard task list".
package taskquery
