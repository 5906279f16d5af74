//go:build !unix

package archive

func keepOwner(string) {}
