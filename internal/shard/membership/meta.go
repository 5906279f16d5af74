package membership

import (
	"bytes"
	"encoding/binary"
	"errors"

	"github.com/hashicorp/memberlist"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
)

// metaVersion is the first byte of what gossip carries for a node. Later versions may add
// fields at the end, which older nodes leave out.
const metaVersion = 1

// keepOut stands in front of that once the cluster is above feature.Base. The releases up to there know no levels, but they
// refuse a cluster whose metadata begins with it.
const keepOut = 0

var errMeta = errors.New("membership: cannot decode node metadata")

// appendMeta appends all of a node but its name.
func (n Node) appendMeta(b []byte) []byte {
	if n.Levels.Current > feature.Base {
		b = append(b, keepOut)
	}
	b = append(b, metaVersion, byte(n.Roles))
	b = binary.AppendUvarint(b, uint64(n.BucketCount))
	b = binary.AppendUvarint(b, uint64(n.Start))
	b = binary.AppendUvarint(b, uint64(n.Stop))
	for _, s := range [...]string{n.ClusterID, n.PublicAddress, n.InternalAddress, n.ReplicaSet, n.Member, n.Zone} {
		b = appendString(b, s)
	}
	b = binary.AppendUvarint(b, uint64(n.SplitFrom))
	if !n.Spread.Known {
		return b
	}
	b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(n.Spread.Size)), uint64(n.Spread.From))
	b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(n.Spread.Start)), uint64(n.Spread.End))
	if n.Levels == (Levels{}) {
		return b
	}
	return n.appendLinks(n.Levels.append(b, memberlist.MetaMaxSize), memberlist.MetaMaxSize)
}

// nodeOf is the reverse. Roles that are not known here are left out.
func nodeOf(name string, meta []byte) (Node, error) {
	n := Node{Name: name}
	meta = bytes.TrimPrefix(meta, []byte{keepOut})
	if len(meta) < 2 || meta[0] < metaVersion {
		return Node{}, errMeta
	}
	n.Roles = Role(meta[1]) & (1<<roles - 1)
	r := reader{b: meta[2:]}
	count := r.uvarint()
	n.BucketCount = uint32(count)
	n.Start, n.Stop = int64(r.uvarint()), int64(r.uvarint())
	for _, s := range [...]*string{&n.ClusterID, &n.PublicAddress, &n.InternalAddress, &n.ReplicaSet, &n.Member, &n.Zone} {
		*s = string(r.bytes())
	}
	splitFrom := r.uvarint()
	n.SplitFrom = uint32(splitFrom)
	if len(r.b) > 0 {
		n.Spread = Spread{true, uint16(r.uvarint()), uint16(r.uvarint()), int64(r.uvarint()), int64(r.uvarint())}
	}
	if len(r.b) > 0 {
		n.Levels.read(&r)
		n.readLinks(&r)
	}
	if r.bad || count != uint64(n.BucketCount) || splitFrom != uint64(n.SplitFrom) || n.check() != nil {
		return Node{}, errMeta
	}
	return n, nil
}

func appendString[S string | []byte](b []byte, s S) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// reader reads fields until one is bad.
type reader struct {
	b   []byte
	bad bool
}

func (r *reader) uvarint() uint64 {
	v, n := binary.Uvarint(r.b)
	if n <= 0 {
		r.bad, r.b = true, nil
		return 0
	}
	r.b = r.b[n:]
	return v
}

// bytes returns a part of what is read.
func (r *reader) bytes() []byte {
	n := r.uvarint()
	if n > uint64(len(r.b)) {
		r.bad, r.b = true, nil
		return nil
	}
	s := r.b[:n]
	r.b = r.b[n:]
	return s
}
