// Package taskfields lets a test notice when code that copies a task loses a field. It reads the fields from the protocol, so a
// new one fails each such test until it is copied, or listed there as left out.
package taskfields
