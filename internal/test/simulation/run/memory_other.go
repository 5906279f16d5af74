//go:build !linux

package main

import "errors"

func limitMemory() error {
	return errors.New("the simulator needs Linux, where it can limit the memory of a run")
}
