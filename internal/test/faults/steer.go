//go:build linux

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"github.com/switchyard-dev/switchyard/internal/test/mutant"
)

// A Go program reads the clock and its files without libc, so nothing can be put between by the
// loader. Instead the program is built with a time and an os package that look into a page of memory
// which they share with the tester. Not a line of the program itself is changed.

// place is a part of a node's directory, by what its path has.
type place int

const (
	inLog place = iota
	inRows
	places
)

// act is something that is done to a file.
type act int

const (
	opening act = iota
	reading
	writing
	acts
)

// The page has numbers of 64 bits, at these places.
const (
	shiftAt  = 0                               // seconds that the wall clock is wrong
	delayAt  = 1                               // nanoseconds that an act takes longer, by place
	errorAt  = delayAt + int(places)           // the error of an act, by place and act,
	leftAt   = errorAt + int(places)*int(acts) // and how many acts are still to fail
	pageSize = 8 * (leftAt + int(places)*int(acts))
)

// steeringVariable names the file with the page.
const steeringVariable = "SWITCHYARD_FAULTS_PAGE"

// mapPage is in both packages, which cannot share it.
var mapPage = fmt.Sprintf(`
var faultsPage = func() []int64 {
	name, ok := syscall.Getenv(%[1]q)
	if !ok {
		return make([]int64, %[2]d/8)
	}
	fd, err := syscall.Open(name, syscall.O_RDWR|syscall.O_CLOEXEC, 0)
	if err != nil {
		panic(name + ": " + err.Error())
	}
	b, err := syscall.Mmap(fd, 0, %[2]d, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED)
	if err != nil {
		panic(name + ": " + err.Error())
	}
	return unsafe.Slice((*int64)(unsafe.Pointer(&b[0])), %[2]d/8)
}()
`, steeringVariable, pageSize)

var timeFaults = fmt.Sprintf(`package time

import (
	"sync/atomic"
	"syscall"
	"unsafe"
)

func faultsShift() int64 { return atomic.LoadInt64(&faultsPage[%d]) }
`, shiftAt) + mapPage

var osFaults = fmt.Sprintf(`package os

import (
	"internal/stringslite"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"
)

func faultsDisturb(name string, act int) error {
	place := 0
	switch {
	case stringslite.Index(name, "/log/") >= 0:
	case stringslite.Index(name, "/rows") >= 0:
		place = 1
	default:
		return nil
	}
	if d := atomic.LoadInt64(&faultsPage[%d+place]); d > 0 {
		time.Sleep(time.Duration(d))
	}
	cell := place*%d + act
	if e := atomic.LoadInt64(&faultsPage[%d+cell]); e != 0 && atomic.AddInt64(&faultsPage[%d+cell], -1) >= 0 {
		return syscall.Errno(e)
	}
	return nil
}
`, delayAt, acts, errorAt, leftAt) + mapPage

// steering adds to an overlay what makes a program steerable: two files of the standard library, and
// edits of others.
func steering(files map[string]string, edits []mutant.Edit) ([]mutant.Edit, error) {
	out, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		return nil, err
	}
	in := func(name string) string {
		return filepath.Join(strings.TrimSpace(string(out)), "src", filepath.FromSlash(name))
	}
	files[in("time/zz_faults.go")], files[in("os/zz_faults.go")] = timeFaults, osFaults
	// Each adds lines to the beginning of a function.
	begin := func(file, function, lines string) {
		edits = append(edits, mutant.Edit{File: in(file), Old: function + " {\n", New: function + " {\n" + lines})
	}
	const now = "func Now() Time {\n\tsec, nsec, mono := runtimeNow()\n"
	edits = append(edits, mutant.Edit{File: in("time/time.go"), Old: now, New: now + "\tsec += faultsShift()\n"})
	begin("os/file.go", "func OpenFile(name string, flag int, perm FileMode) (*File, error)",
		fmt.Sprintf("\tif err := faultsDisturb(name, %d); err != nil {\n\t\treturn nil, &PathError{Op: \"open\", Path: name, Err: err}\n\t}\n", opening))
	for function, act := range map[string]act{
		"read(b []byte) (n int, err error)":              reading,
		"pread(b []byte, off int64) (n int, err error)":  reading,
		"write(b []byte) (n int, err error)":             writing,
		"pwrite(b []byte, off int64) (n int, err error)": writing,
	} {
		begin("os/file_posix.go", "func (f *File) "+function,
			fmt.Sprintf("\tif err := faultsDisturb(f.name, %d); err != nil {\n\t\treturn 0, err\n\t}\n", act))
	}
	return edits, nil
}

// steer gives a node a page, on which its clock and its disk are set.
func (r *run) steer(n *node) error {
	name := filepath.Join(r.dir, n.name+".page")
	file, err := os.Create(name)
	if err != nil {
		return err
	}
	defer file.Close()
	if err := file.Truncate(int64(pageSize)); err != nil {
		return err
	}
	b, err := syscall.Mmap(int(file.Fd()), 0, pageSize, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED)
	if err != nil {
		return fmt.Errorf("mapping %s: %w", name, err)
	}
	n.page = unsafe.Slice((*int64)(unsafe.Pointer(&b[0])), pageSize/8)
	n.env = append(n.env, steeringVariable+"="+name)
	return nil
}

func (r *run) steerAll() error {
	for _, n := range r.nodes {
		if err := r.steer(n); err != nil {
			return err
		}
	}
	return nil
}

// setClock puts a node's wall clock away from the right one, in whole seconds.
func (n *node) setClock(by time.Duration) { atomic.StoreInt64(&n.page[shiftAt], int64(by/time.Second)) }

// slowDisk makes everything that is done in a place take longer.
func (n *node) slowDisk(p place, by time.Duration) {
	atomic.StoreInt64(&n.page[delayAt+int(p)], int64(by))
}

// failDisk lets the next acts in a place fail, so many of them; 0 ends it.
func (n *node) failDisk(p place, a act, err syscall.Errno, times int) {
	cell := int(p)*int(acts) + int(a)
	atomic.StoreInt64(&n.page[errorAt+cell], 0)
	atomic.StoreInt64(&n.page[leftAt+cell], int64(times))
	if times > 0 {
		atomic.StoreInt64(&n.page[errorAt+cell], int64(err))
	}
}
