package link

import (
	"bufio"
	"bytes"
	"testing"
)

func FuzzPortLinkFrames(f *testing.F) {
	f.Add([]byte("\x00\x00\x00\x0a\x01callcallx\x00\x00\x00\x09\x05callcall"))
	f.Add([]byte("\x00\x01\x10\x00\x08callcall"))
	in := bufio.NewReaderSize(nil, bufferSize)
	f.Fuzz(func(t *testing.T, data []byte) {
		in.Reset(bytes.NewReader(data))
		c := &serverConn{conn: &conn{in: in, maxBody: 2 * bufferSize, meter: unmetered{}}, ctx: t.Context()}
		for {
			f, err := c.nextFrame()
			if err != nil {
				return
			}
			var ok bool
			if data, ok = bytes.CutPrefix(data[frameHead:], f.body.ReadOnlyData()); !ok {
				t.Fatalf("the body %x was not sent", f.body.ReadOnlyData())
			}
			f.body.Free()
		}
	})
}
