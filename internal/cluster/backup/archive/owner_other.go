//go:build !unix

package archive

func (directory) keepOwner(string) {}
