// Command switchyard is the server and the command-line client of Switchyard, a durable task queue. See docs/reference/cli.md.
//
// This package only assembles the commands. They are in the packages below internal, and share internal/cli.
package main
