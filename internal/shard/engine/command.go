package engine

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard"
)

// The head of a command is everything but its arguments, as it stands in a log:
//
//	version    1 byte, headVersion
//	view       1 byte: how often bucket_count had been doubled, as the caller knew it; plus headLabel
//	bucket     4 bytes, big endian
//	time       8 bytes, big endian, nanoseconds since 1970 UTC
//	length     1 byte, of the name
//	function   the name
//	label      the rest, if there is headLabel
//
// The arguments are kept beside it, so that they are never copied to be logged.
const (
	headVersion = 1
	headFixed   = 15
	headLabel   = 0x80
)

// MaxView is the largest view of a command.
const MaxView = 31

// MaxFunctionName is the largest length of a function's name, in bytes.
const MaxFunctionName = 255

// AppendHead appends the head of cmd to b.
func AppendHead(b []byte, cmd *Command) []byte {
	view := cmd.View
	if len(cmd.Label) > 0 {
		view |= headLabel
	}
	b = append(b, headVersion, view)
	b = binary.BigEndian.AppendUint32(b, uint32(cmd.Bucket))
	b = binary.BigEndian.AppendUint64(b, uint64(cmd.Time.UnixNano()))
	b = append(b, byte(len(cmd.Function)))
	return append(append(b, cmd.Function...), cmd.Label...)
}

// HasTable reports whether the arguments that belong to a head are a table.
func HasTable(head []byte) bool { return len(head) > headFixed && head[1]&headLabel != 0 }

// Names gives each function name its one string, so that reading a head does not
// allocate. The zero value is ready; it is for one goroutine.
type Names struct{ m map[string]string }

// maxNames bounds Names against a log full of distinct names.
const maxNames = 4096

func (n *Names) of(b []byte) string {
	if s, ok := n.m[string(b)]; ok {
		return s
	}
	s := string(b)
	if n.m == nil {
		n.m = make(map[string]string)
	}
	if len(n.m) < maxNames {
		n.m[s] = s
	}
	return s
}

// ParseHead reads a head into cmd and leaves cmd.Args alone. cmd.Label is a part of head.
func ParseHead(head []byte, names *Names, cmd *Command) error {
	if len(head) < headFixed {
		return fmt.Errorf("command header is %d bytes; expected at least %d", len(head), headFixed)
	}
	if head[0] != headVersion {
		return fmt.Errorf("command has format version %d; this version of Switchyard supports %d", head[0], headVersion)
	}
	if head[1]&^headLabel > MaxView {
		return fmt.Errorf("command has split epoch %#x, which this version of Switchyard does not support", head[1])
	}
	n := int(head[14])
	if label := len(head) - headFixed - n; n == 0 || label < 0 || (label > 0) != HasTable(head) {
		return fmt.Errorf("command header of %d bytes does not match its name length of %d", len(head), n)
	}
	cmd.View = head[1] &^ headLabel
	cmd.Bucket = shard.BucketID(binary.BigEndian.Uint32(head[2:]))
	cmd.Time = time.Unix(0, int64(binary.BigEndian.Uint64(head[6:])))
	cmd.Function, cmd.Label = names.of(head[headFixed:headFixed+n]), head[headFixed+n:]
	return nil
}

// Check returns why an engine that takes up to maxArgs bytes of arguments refuses the command, or nil.
func (c *Command) Check(maxArgs int) error {
	switch {
	case len(c.Function) == 0 || len(c.Function) > MaxFunctionName:
		return &shard.Error{Code: shard.FunctionNotFound, Bucket: c.Bucket, Reason: fmt.Sprintf("a name must be 1 to %d bytes, not %d", MaxFunctionName, len(c.Function))}
	case len(c.Args) > maxArgs:
		return &shard.Error{Code: shard.ArgumentsTooLarge, Bucket: c.Bucket, Reason: fmt.Sprintf("%d bytes, the limit is %d", len(c.Args), maxArgs)}
	}
	return nil
}
