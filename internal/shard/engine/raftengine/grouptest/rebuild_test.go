package grouptest

import (
	"context"
	"encoding/binary"
	"flag"
	"hash/crc32"
	"math/rand/v2"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

var rebuildMiB = flag.Int("rebuild-mib", 1024, "MiB of rows in the rebuild at the default sizes")

// blobs is a machine whose command stores its arguments under their first eight bytes.
type blobs struct {
	list
	level feature.Level
}

func (b blobs) Level() feature.Level { return b.level }

func (blobs) Apply(tx engine.Tx, cmd *engine.Command) ([]byte, error) {
	k, v := tx.Put(len(firstKey)+8, len(cmd.Args))
	copy(k[copy(k, firstKey):], cmd.Args)
	copy(v, cmd.Args)
	return nil, nil
}

// rebuild is a master and an empty member. Data passes between them only when the test allows it, so the ratio of the
// link to the writes does not depend on the machine.
type rebuild struct {
	t             *testing.T
	master, empty *member
	rowBytes      int
	rows          uint64
	random        *rand.ChaCha8
	// messages has the sizes of the messages that wait to be sent.
	messages chan int
	// open is closed when messages no longer wait.
	open chan struct{}
	// interrupt fails the next message.
	interrupt atomic.Bool
}

func newRebuild(t *testing.T, rowBytes int, level feature.Level, sizes func(raftengine.Options) raftengine.Options) *rebuild {
	r := &rebuild{t: t, master: idleMember(t, "a"), empty: idleMember(t, "b"), rowBytes: rowBytes, random: rand.NewChaCha8([32]byte{}), messages: make(chan int)}
	r.open = make(chan struct{})
	r.master.dial = []grpc.DialOption{grpc.WithStreamInterceptor(r.intercept)}
	for _, m := range []*member{r.master, r.empty} {
		m.options = func(o raftengine.Options) raftengine.Options {
			o.Machine = blobs{level: level}
			return sizes(o)
		}
		m.start()
	}
	require.NoError(t, r.master.engine.Bootstrap(testContext(t), []engine.Member{{ID: "a", Address: r.master.address, Voter: true}}))
	return r
}

func (r *rebuild) intercept(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, next grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	stream, err := next(ctx, desc, cc, method, opts...)
	return pacedStream{stream, r}, err
}

type pacedStream struct {
	grpc.ClientStream
	r *rebuild
}

func (s pacedStream) SendMsg(m any) error {
	size := 0
	switch m := m.(type) {
	case *v1.InstallSnapshotRequest:
		if s.r.interrupt.Swap(false) {
			return errCut
		}
		size = len(m.GetChunk())
	case *v1.AppendEntriesRequest:
		for _, e := range m.GetEntries() {
			size += len(e.GetData())
		}
	}
	if size >= s.r.rowBytes {
		select {
		case s.r.messages <- size:
		case <-s.r.open:
		case <-s.Context().Done():
		}
	}
	return s.ClientStream.SendMsg(m)
}

// write adds about so many bytes of rows that cannot be compressed.
func (r *rebuild) write(bytes int) {
	done := make(chan error, 128)
	for left := bytes / r.rowBytes; left > 0; left -= cap(done) {
		n := min(left, cap(done))
		for range n {
			row := make([]byte, r.rowBytes)
			_, _ = r.random.Read(row)
			r.rows++
			binary.BigEndian.PutUint64(row, r.rows)
			r.master.engine.Propose(engine.Command{Function: "put", Bucket: 1, Args: row}, func(_ []byte, err error) { done <- err })
		}
		for range n {
			require.NoError(r.t, <-done)
		}
	}
}

// begin fills the master, and adds the other member. That has no vote yet, so writes never wait for the link.
func (r *rebuild) begin(bytes int) {
	r.write(bytes)
	await.True(r.t, "a snapshot has most rows", func() bool { return r.master.engine.Status().SnapshotAt > r.rows/2 })
	require.NoError(r.t, r.master.engine.AddMember(testContext(r.t), engine.Member{ID: "b", Address: r.empty.address}))
}

// run lets messages pass, and calls sent with the size of each, until the member has caught up.
func (r *rebuild) run(sent func(bytes int)) {
	defer close(r.open)
	for {
		size := 0
		await.True(r.t, "the rebuild advances", func() bool {
			select {
			case size = <-r.messages:
				return true
			default:
				return r.empty.engine.Status().Applied >= r.master.engine.Status().Logged
			}
		})
		if size == 0 {
			return
		}
		sent(size)
	}
}

func (r *rebuild) progress() engine.Rebuild { return r.master.engine.Status().Members[1].Rebuild }

func (r *rebuild) checksum(m *member) uint32 {
	sum := crc32.NewIEEE()
	require.NoError(r.t, m.engine.View(r.t.Context(), func(rows engine.Reader) error {
		return rows.Scan(firstKey, lastKey, false, func(_, v []byte) bool {
			sum.Write(v)
			return true
		})
	}))
	return sum.Sum32()
}

// wantComplete checks that the member has installed one copy, has the master's rows, and can get its vote.
func (r *rebuild) wantComplete() {
	require.Equal(r.t, r.checksum(r.master), r.checksum(r.empty))
	await.True(r.t, "the rebuild is over", func() bool { return r.progress() == engine.Rebuild{} })
	_, received := r.empty.tr.Snapshots()
	require.EqualValues(r.t, 1, received)
	g := &group{t: r.t, members: []*member{r.master, r.empty}}
	require.NoError(r.t, g.onMaster(func(m *member) error {
		return m.engine.AddMember(testContext(r.t), engine.Member{ID: "b", Address: r.empty.address, Voter: true})
	}))
}

// underWrites rebuilds so many bytes, with about duringCopy of writes until the copy ends, and more while the member catches up.
func (r *rebuild) underWrites(bytes, duringCopy int) {
	r.begin(bytes)
	written := map[engine.RebuildPhase]int{}
	owed := 0
	r.run(func(sent int) {
		p := r.progress()
		require.LessOrEqual(r.t, p.Copies, uint32(1))
		if p.Phase == engine.RebuildCopying {
			owed += int(int64(sent) * int64(duringCopy) / p.TotalBytes)
		} else {
			owed += sent / 4
		}
		if batch := 16 * r.rowBytes; owed >= batch {
			r.write(owed - owed%batch)
			written[p.Phase] += owed - owed%batch
			owed %= batch
		}
	})
	r.t.Logf("rebuilt %d MiB; bytes written meanwhile: %v", bytes>>20, written)
	require.Greater(r.t, written[engine.RebuildCopying], duringCopy*3/4)
	require.Positive(r.t, written[engine.RebuildCatchingUp])
	r.wantComplete()
}

func TestRebuild_takesOneCopyUnderWrites(t *testing.T) {
	newRebuild(t, 1<<10, feature.Newest, smallLog).underWrites(6<<20, 4<<20)
}

// A member that merely lags is allowed 256 MiB of log behind a snapshot, and one is taken every 128 MiB.
func TestRebuild_takesOneCopyAtTheDefaultSizes(t *testing.T) {
	tier.Declare(t, tier.Verify)
	require.GreaterOrEqual(t, *rebuildMiB, 300, "less needs no copy")
	defaults := func(o raftengine.Options) raftengine.Options { return o }
	newRebuild(t, 64<<10, feature.Newest, defaults).underWrites(*rebuildMiB<<20, 640<<20)
}

func TestRebuild_resumesAnInterruptedCopy(t *testing.T) {
	r := newRebuild(t, 1<<10, feature.Newest, smallLog)
	r.begin(32 << 20) // well over one table
	kept := func() []string {
		names, err := filepath.Glob(filepath.Join(r.empty.dir, "snapshots", "tmp-kept", "*"))
		require.NoError(t, err)
		return names
	}
	interrupted := false
	var total int64
	r.run(func(int) {
		p := r.progress()
		require.LessOrEqual(t, p.Copies, uint32(1))
		if interrupted && p.Phase == engine.RebuildCopying {
			require.InDelta(t, total, p.TotalBytes, 1<<10, "the copy goes on with the same snapshot")
		}
		if !interrupted && p.CopiedBytes > p.TotalBytes*3/4 {
			await.True(t, "a table has arrived", func() bool { return len(kept()) > 0 })
			before := r.master.engine.Status().Applied
			r.write(2 << 20)
			await.True(t, "there is a newer snapshot", func() bool { return r.master.engine.Status().SnapshotAt > before })
			total = p.TotalBytes
			interrupted = true
			r.interrupt.Store(true)
		}
	})
	require.True(t, interrupted && !r.interrupt.Load(), "the copy was not interrupted")
	require.Empty(t, kept())
	r.wantComplete()
}

func TestRebuild_startsAgainAtAnEarlierLevel(t *testing.T) {
	r := newRebuild(t, 1<<10, feature.Fourth, smallLog)
	r.begin(6 << 20)
	var copies uint32
	r.run(func(int) {
		p := r.progress()
		if copies == 0 && p.Copies > 0 {
			r.interrupt.Store(true)
		}
		copies = max(copies, p.Copies)
	})
	require.GreaterOrEqual(t, copies, uint32(2))
	r.wantComplete()
}
