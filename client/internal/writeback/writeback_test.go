package writeback

import (
	"slices"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/client/internal/capability"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/objio"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// fullOSD grants space and then refuses every write.
type fullOSD struct {
	objio.Granter
	writes int
}

func (s *fullOSD) SubmitGranted(_ wire.ObjectID, _ []wire.ObjOp, _ wire.Epoch, done objio.Done) {
	s.writes++
	done(uint32(syscall.ENOSPC), nil, nil)
}

// noRanks is a cluster in which no rank ever comes up.
type noRanks struct{ session.Network }

func (noRanks) Changed() <-chan struct{} { return nil }
func (noRanks) Rank(wire.Rank) (string, wire.Instance, clustermap.RankState) {
	return "", wire.Instance{}, clustermap.RankFailed
}

func TestRefusedFlightIsKeptUntilItBlocksSomebody(t *testing.T) {
	now := int64(1)
	env := op.NewEnv(zerolog.Nop(), func() int64 { return now })
	sessions := &session.Set{Env: env, Net: noRanks{}}
	defer sessions.Stop()
	inodes, store := inode.NewTable(env, sessions), &objio.Store{Barrier: sessions.Barrier}
	store.Use(nil)
	osd := &fullOSD{Granter: store.Granter}
	store.Use(osd)
	w := &Writer{Env: env, Sessions: sessions, Store: store, Caps: &capability.Manager{},
		Files: inodes.NewSet()}
	in := inodes.Ensure(7)
	in.Layout, in.Attr.Nlink, in.Attr.Size = wire.PlainLayout(0, 4<<20), 1, 4
	w.Put(in, []byte("data"), 0)
	refuse := func() {
		env.Exclusively(func(o *op.Op) { w.Tick(o, now) })
		w.Send()
		now += 2 * refusalPatience
	}
	for range 5 {
		refuse()
		if in.Buffer == nil {
			t.Fatal("the data was dropped")
		}
	}
	for range 2 {
		in.Changed.Next()
		refuse()
	}
	if used, _ := w.Budget.Used(); in.Errors.Last() != syscall.ENOSPC || used.Memory != 0 || osd.writes != 7 {
		t.Errorf("error %v after %d writes, %d bytes still counted", in.Errors.Last(), osd.writes, used.Memory)
	}
}

// slowOSD notes the size of each write, and answers none.
type slowOSD struct {
	objio.Granter
	sizes []int
}

func (s *slowOSD) SubmitGranted(_ wire.ObjectID, ops []wire.ObjOp, _ wire.Epoch, _ objio.Done) {
	size := 0
	for i := range ops {
		size += len(ops[i].Data)
	}
	s.sizes = append(s.sizes, size)
}

// Only whole objects are erasure-coded directly. The end of a stream still expires.
func TestAStreamLeavesInWholeObjects(t *testing.T) { synctest.Test(t, streamLeavesInWholeObjects) }

func streamLeavesInWholeObjects(t *testing.T) {
	const objectBytes, writeBytes = 4 << 20, 1_000_000
	now := int64(1)
	env := op.NewEnv(zerolog.Nop(), func() int64 { return now })
	sessions := &session.Set{Env: env, Net: noRanks{}}
	defer sessions.Stop()
	inodes, store := inode.NewTable(env, sessions), &objio.Store{Barrier: sessions.Barrier}
	store.Use(nil)
	osd := &slowOSD{Granter: store.Granter}
	store.Use(osd)
	w := &Writer{Env: env, Sessions: sessions, Store: store, Caps: &capability.Manager{DirtyExpire: 12}, Files: inodes.NewSet()}
	in := inodes.Ensure(7)
	in.Layout = wire.PlainLayout(0, objectBytes)
	for ; now <= 19; now++ { // the last object begins at 13
		if now <= 14 {
			w.Put(in, make([]byte, writeBytes), in.Attr.Size)
			in.Attr.Size += writeBytes
		}
		env.Exclusively(func(o *op.Op) { w.Tick(o, now) })
		w.Send()
		synctest.Wait()
	}
	if want := []int{objectBytes, objectBytes, objectBytes, 14*writeBytes - 3*objectBytes}; !slices.Equal(osd.sizes, want) {
		t.Errorf("writes of %v bytes, want %v", osd.sizes, want)
	}
}
