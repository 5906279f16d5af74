// Command floor is the least that a durable queue in Go can do: it reads messages,
// appends them to a file, syncs once for all who wait, and answers. The benchmark
// runs it as the system "floor".
//
// A message is its length in four bytes, big-endian, and its bytes. The answer is
// the number of bytes stored so far, in eight.
package main

import (
	"bufio"
	"crypto/tls"
	"encoding/binary"
	"flag"
	"io"
	"log"
	"net"
	"os"
	"slices"
	"sync"

	"golang.org/x/sys/unix"
)

const (
	fileSize   = 16 << 20
	maxMessage = 4 << 20
)

func main() {
	log.SetFlags(0)
	log.SetPrefix("floor: ")
	dir := flag.String("dir", os.TempDir(), "directory on the disk to measure")
	listen := flag.String("listen", "127.0.0.1:0", "address")
	synced := flag.Bool("sync", true, "sync before answering")
	cert := flag.String("cert", "", "certificate `file`, for TLS")
	key := flag.String("key", "", "its key `file`")
	flag.Parse()
	log.Fatal(serve(*dir, *listen, *cert, *key, *synced))
}

func serve(dir, address, cert, key string, synced bool) error {
	f, err := os.CreateTemp(dir, "floor-")
	if err != nil {
		return err
	}
	if err := os.Remove(f.Name()); err != nil {
		return err
	}
	// Zeros first, so that a sync need not record a new length.
	block := make([]byte, 4096)
	for range fileSize / len(block) {
		if _, err := f.Write(block); err != nil {
			return err
		}
	}
	if err := f.Sync(); err != nil {
		return err
	}
	l, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	if cert != "" {
		pair, err := tls.LoadX509KeyPair(cert, key)
		if err != nil {
			return err
		}
		l = tls.NewListener(l, &tls.Config{Certificates: []tls.Certificate{pair}})
	}
	log.Print("listening on ", l.Addr())
	j := &journal{file: f, synced: synced}
	for {
		c, err := l.Accept()
		if err != nil {
			return err
		}
		go j.read(c)
	}
}

// group is what one sync covers.
type group struct {
	data    []byte
	waiting []net.Conn
}

// journal has one write in flight. What arrives meanwhile is the next group.
type journal struct {
	file   *os.File
	synced bool

	mu      sync.Mutex
	next    group
	writing bool

	// These belong to whoever is writing.
	current group
	at      int64
	stored  uint64
	answer  [8]byte
}

func (j *journal) read(c net.Conn) {
	defer c.Close()
	r := bufio.NewReader(c)
	head := make([]byte, 4)
	var message []byte
	for {
		if _, err := io.ReadFull(r, head); err != nil {
			return
		}
		n := int(binary.BigEndian.Uint32(head))
		if n > maxMessage {
			return
		}
		message = slices.Grow(message[:0], n)[:n]
		if _, err := io.ReadFull(r, message); err != nil {
			return
		}
		j.mu.Lock()
		j.next.data, j.next.waiting = append(j.next.data, message...), append(j.next.waiting, c)
		first := !j.writing
		j.writing = true
		j.mu.Unlock()
		// A single caller is served without a handoff.
		if first && j.commit() {
			go func() {
				for j.commit() {
				}
			}()
		}
	}
}

// commit writes and answers one group, and reports whether another one waits.
func (j *journal) commit() bool {
	j.mu.Lock()
	j.current, j.next = j.next, group{j.current.data[:0], j.current.waiting[:0]}
	j.mu.Unlock()
	size := int64(len(j.current.data))
	if j.at+size > fileSize {
		j.at = 0 // the file is reused, as logs reuse their segments
	}
	_, err := j.file.WriteAt(j.current.data, j.at)
	if err == nil && j.synced {
		err = unix.Fdatasync(int(j.file.Fd()))
	}
	if err != nil {
		log.Fatal(err)
	}
	j.at += size
	j.stored += uint64(size)
	binary.BigEndian.PutUint64(j.answer[:], j.stored)
	for _, c := range j.current.waiting {
		_, _ = c.Write(j.answer[:]) // its reader notices a broken connection
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.writing = len(j.next.waiting) > 0
	return j.writing
}
