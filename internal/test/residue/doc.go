// Package residue looks for a text in all files of a directory, as somebody who had the disk would. It reads the tables of the rows
// with their deleted keys and older values, and decompresses backups.
package residue
