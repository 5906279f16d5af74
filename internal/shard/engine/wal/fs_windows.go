package wal

import "errors"

// Windows cannot sync a directory, which the log takes for granted. Without this file, a server would fail
// there with "Access is denied".
func init() { OS = windowsFS{} }

var errWindows = errors.New("a server cannot store data on Windows; run it in WSL or a container, or use --memory for a trial")

// windowsFS can read a log, but not begin one.
type windowsFS struct{ osFS }

func (windowsFS) MkdirAll(string) error { return errWindows }
func (windowsFS) SyncDir(string) error  { return errWindows }
