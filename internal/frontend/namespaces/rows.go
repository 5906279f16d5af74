package namespaces

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

const (
	// space has the namespaces: name → version | switchyard.v1.Namespace.
	space = keyspace.Namespaces
	// hash is the sharding hash of all of them.
	hash uint32 = 0x6e616d65
	// version begins every row and the arguments of fnSwap.
	version = 1
	// maxNamespaces bounds what every node reads twice a second, and the number of metrics.
	maxNamespaces = 1000

	// fnSwap replaces a row if it is still what the caller has read; otherwise the result is empty. An empty row stands
	// for none. Arguments: version | length 4 | name | length 4 | old row | new row.
	fnSwap = "namespace.swap"
)

func known(args []byte) error {
	if len(args) > 0 && args[0] != version {
		return fmt.Errorf("namespaces: the arguments have version %d, but this program supports only version %d", args[0], version)
	}
	return nil
}

func swap(tx *storage.Tx, args []byte) ([]byte, error) {
	r := rows.Reader{Rest: args}
	r.Byte()
	name, old := r.Bytes(int(r.U32())), r.Bytes(int(r.U32()))
	if r.Bad {
		return nil, rows.Corrupt("arguments of " + fnSwap)
	}
	row, exists, err := tx.Get(space, name)
	if err != nil || !bytes.Equal(row, old) {
		return nil, err
	}
	if len(r.Rest) == 0 {
		return []byte{1}, tx.Delete(space, name)
	}
	if !exists {
		n := 0
		if err := tx.Scan(space, nil, nil, false, func(_, _ []byte) bool { n++; return true }); err != nil {
			return nil, err
		}
		if n >= maxNamespaces {
			return nil, reason.New(codes.ResourceExhausted, reason.QuotaExceeded, nil, "the limit of %d namespaces has been reached; delete one", n)
		}
	}
	return []byte{1}, tx.Put(space, hash, name, r.Rest)
}

func decode(row []byte) (*v1.Namespace, error) {
	if len(row) == 0 || row[0] != version {
		return nil, rows.Corrupt("namespace")
	}
	n := &v1.Namespace{}
	return n, proto.Unmarshal(row[1:], n)
}

func (s *Service) bucket() shard.BucketID { return shard.BucketOf(hash, s.router.BucketCount()) }

func (s *Service) list(ctx context.Context, mode router.Mode) ([]*v1.Namespace, error) {
	all, err := views.Rows(ctx, s.router, s.bucket(), mode, func(v *storage.View) (all []*v1.Namespace, bad error) {
		err := v.Scan(space, nil, nil, false, func(_, row []byte) bool {
			var n *v1.Namespace
			n, bad = decode(row)
			all = append(all, n)
			return bad == nil
		})
		return all, errors.Join(err, bad)
	})
	return all, s.queues.StoreError(err)
}

// get returns a namespace and its row.
func (s *Service) get(ctx context.Context, name string) (n *v1.Namespace, row []byte, err error) {
	row, err = views.Rows(ctx, s.router, s.bucket(), router.CallMR, func(v *storage.View) ([]byte, error) {
		row, ok, err := v.Get(space, []byte(name))
		if err == nil && !ok {
			err = reason.New(codes.NotFound, reason.NamespaceNotFound, map[string]string{"namespace": name},
				"namespace %q has not been created, so it has no quotas", name)
		}
		return bytes.Clone(row), err
	})
	if err == nil {
		n, err = decode(row)
	}
	return n, row, s.queues.StoreError(err)
}

// replace stores n, or deletes the namespace if n is nil. It returns false if the row is no longer old.
func (s *Service) replace(ctx context.Context, name string, old []byte, n *v1.Namespace) (ok bool, err error) {
	if len(old) == 0 && s.router.NoRoom(s.bucket()) {
		if _, _, err := s.get(ctx, name); reason.Of(err) == reason.NamespaceNotFound {
			return false, reason.New(codes.ResourceExhausted, reason.DiskFull, nil,
				"the disks of the store are nearly full, so it accepts no new namespace; purge tasks, or free space on the disks")
		}
	}
	args := append(binary.BigEndian.AppendUint32([]byte{version}, uint32(len(name))), name...)
	args = append(binary.BigEndian.AppendUint32(args, uint32(len(old))), old...)
	if n != nil {
		if args, err = (proto.MarshalOptions{}).MarshalAppend(append(args, version), n); err != nil {
			return false, err
		}
	}
	result, err := s.router.Call(ctx, s.bucket(), router.CallRW, fnSwap, args)
	if err != nil {
		return false, s.queues.StoreError(err)
	}
	s.read(ctx) // so that the change applies to the next request on this node
	return len(result) > 0, nil
}
