package disk

import (
	"bytes"
	"slices"
)

const (
	pageSize   = 4096
	sectorSize = 512
)

type page = [pageSize]byte

var zeros page

// An inode is a file or a directory.
type inode struct {
	children map[string]*inode // nil for a file

	pages []*page // nil for zeros
	size  int64
	// unsynced are the writes that a power cut can undo, oldest first. synced counts those before them.
	unsynced []write
	synced   int
}

// A write is what a range of a file held before, within one page.
type write struct {
	at   int64
	old  []byte
	size int64 // of the file
}

func newDirectory() *inode { return &inode{children: map[string]*inode{}} }

func (i *inode) isDirectory() bool { return i.children != nil }

// span returns the bytes from an offset to the end of its page, at most n. The caller must not change them.
func (i *inode) span(at int64, n int) []byte {
	p := &zeros
	if number := at / pageSize; number < int64(len(i.pages)) && i.pages[number] != nil {
		p = i.pages[number]
	}
	rest := p[at%pageSize:]
	return rest[:min(n, len(rest))]
}

func (i *inode) read(p []byte, at int64) int {
	p = p[:max(0, min(int64(len(p)), i.size-at))]
	for done := 0; done < len(p); {
		done += copy(p[done:], i.span(at+int64(done), len(p)-done))
	}
	return len(p)
}

func (i *inode) write(p []byte, at int64) {
	if end := at + int64(len(p)); end > i.size {
		i.unsynced = append(i.unsynced, write{size: i.size})
		i.size = end
	}
	for len(p) > 0 {
		old := i.span(at, len(p))
		if part := p[:len(old)]; !bytes.Equal(old, part) {
			i.unsynced = append(i.unsynced, write{at, keep(old), i.size})
			i.store(part, at)
		}
		p = p[len(old):]
		at += int64(len(old))
	}
}

// keep copies bytes, unless they are zeros.
func keep(old []byte) []byte {
	if bytes.Equal(old, zeros[:len(old)]) {
		return zeros[:len(old)]
	}
	return bytes.Clone(old)
}

// store changes bytes within one page.
func (i *inode) store(p []byte, at int64) {
	number := int(at / pageSize)
	if missing := number + 1 - len(i.pages); missing > 0 {
		i.pages = append(i.pages, make([]*page, missing)...)
	}
	if i.pages[number] == nil {
		i.pages[number] = new(page)
	}
	copy(i.pages[number][at%pageSize:], p)
}

// writes counts all writes so far.
func (i *inode) writes() int { return i.synced + len(i.unsynced) }

// sync makes the first n writes durable.
func (i *inode) sync(n int) {
	if n > i.synced {
		i.unsynced = slices.Delete(i.unsynced, 0, n-i.synced)
		i.synced = n
	}
}

// loseWrites asks lost once for each sector that was not synced, and for the length.
func (i *inode) loseWrites(lost func() bool) {
	if len(i.unsynced) == 0 {
		return
	}
	undone := map[int64]bool{}
	for _, w := range slices.Backward(i.unsynced) {
		for at, old := w.at, w.old; len(old) > 0; {
			sector := at / sectorSize
			n := min(len(old), int(sectorSize-at%sectorSize))
			if _, asked := undone[sector]; !asked {
				undone[sector] = lost()
			}
			if undone[sector] {
				i.store(old[:n], at)
			}
			at += int64(n)
			old = old[n:]
		}
	}
	if lost() {
		i.truncate(i.unsynced[0].size)
	}
	i.sync(i.writes())
}

func (i *inode) truncate(size int64) {
	i.size = size
	i.store(zeros[size%pageSize:], size)
	i.pages = i.pages[:size/pageSize+1]
}
