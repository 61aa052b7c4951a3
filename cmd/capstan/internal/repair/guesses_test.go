package repair

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/fsck/walk"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/demo"
	"github.com/capstan-fs/capstan/internal/app/cluster/mount"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/objecter"
	"github.com/capstan-fs/capstan/wire"
)

const mixedObjectBytes = 128 << 10

// mixedTree has a file of each kind in /w, and the source of the clone in a snapshot of /image.
type mixedTree struct {
	*fixture
	cl      *client.Client
	k       *client.Caller
	hangUp  func()
	content map[string][]byte
}

func newMixedTree(t *testing.T) *mixedTree {
	c := conf.Default()
	c.OSDs = 1
	c.OSDSize = 256 << 20
	c.PGNumMeta, c.PGNumData = 1, 1
	c.ObjectSize = mixedObjectBytes
	m := &mixedTree{fixture: &fixture{T: t, ino: map[string]wire.Ino{}}, k: &client.Caller{}, content: map[string][]byte{}}
	var err error
	m.l, err = demo.Open(filepath.Join(t.TempDir(), "c"), c)
	m.must(err)
	t.Cleanup(func() {
		_, err := m.l.Close(context.Background())
		m.must(err)
	})
	m.must(m.l.Start(t.Context()))
	m.dial()
	m.mkdir("/image", "/w", "/w/sub")
	m.write("/image/f", 0, 300_000)
	m.mkdir("/image/.snap/s")
	m.clone("/w/clone")
	m.write("/w/clone", 0, 10)
	m.write("/w/small", 0, 20_000)
	m.write("/w/sub/deep", 0, 20_000)
	m.must(m.cl.Setxattr(m.k, m.find("/w"), wire.DirLayoutXattr, []byte("stripe_unit=65536 stripe_count=2"), 0))
	m.write("/w/striped", 0, 4*mixedObjectBytes)
	m.s, m.p, err = openStore(t.Context(), m.l.Env)
	m.must(err)
	t.Cleanup(m.s.close)
	return m
}

func (m *mixedTree) must(err error) {
	m.Helper()
	if err != nil {
		m.Fatal(err)
	}
}

func (m *mixedTree) dial() {
	cl, mons, err := mount.DialClient(m.Context(), m.l.Env, "test")
	m.must(err)
	m.cl = cl
	m.hangUp = sync.OnceFunc(func() {
		defer mons.Close()
		m.must(cl.Close(context.Background()))
	})
	m.Cleanup(m.hangUp)
}

// whileStopped runs fn while the objects have all metadata, and no cache has any.
func (m *mixedTree) whileStopped(fn func()) {
	m.hangUp()
	m.must(m.l.StopLast())
	m.must(poll(m.Context(), func() bool { return !held(m.s.mon.FSMap().Ranks[0].State) }))
	m.p.Live = false
	fn()
	m.runMDS("b", clustermap.RankActive)
	m.dial()
}

func (m *mixedTree) find(name string) wire.Ino {
	m.Helper()
	if name == "/" {
		return wire.RootIno
	}
	e, err := m.cl.Lookup(m.k, m.find(path.Dir(name)), path.Base(name))
	if err != nil {
		m.Fatalf("look up %s: %v", name, err)
	}
	return e.Ino
}

func (m *mixedTree) mkdir(names ...string) {
	for _, name := range names {
		e, err := m.cl.Mknod(m.k, m.find(path.Dir(name)), path.Base(name), client.Make{Mode: syscall.S_IFDIR | 0o755})
		m.must(err)
		m.ino[name] = e.Ino
	}
}

func (m *mixedTree) clone(name string) {
	e, err := m.cl.Mknod(m.k, m.find(path.Dir(name)), path.Base(name), client.Make{Mode: syscall.S_IFREG | 0o644})
	m.must(err)
	if cloned, err := m.cl.Clone(m.k, m.find("/image/.snap/s/f"), e.Ino); !cloned || err != nil {
		m.Fatalf("cloned: %v, %v", cloned, err)
	}
	m.ino[name] = e.Ino
	m.content[name] = bytes.Clone(m.content["/image/f"])
}

// write stores n new bytes. It empties a file first that content does not have.
func (m *mixedTree) write(name string, off, n int) {
	m.Helper()
	flags, old := uint32(syscall.O_WRONLY), m.content[name]
	if old == nil {
		flags |= syscall.O_TRUNC
	}
	e, f, err := m.cl.Create(m.k, m.find(path.Dir(name)), path.Base(name), 0o644, 0, flags)
	m.must(err)
	defer m.cl.Release(f)
	m.ino[name] = e.Ino
	m.content[name] = append(old, make([]byte, max(0, off+n-len(old)))...)
	data := m.content[name][off:][:n]
	for i, rng := 0, rand.New(rand.NewPCG(uint64(e.Ino), uint64(n))); i < n; i++ {
		data[i] = byte(rng.Uint32())
	}
	_, err = m.cl.Write(m.k, f, data, uint64(off), client.WriteFlags{})
	m.must(errors.Join(err, m.cl.Fsync(m.k, f)))
}

func (m *mixedTree) read(name string) ([]byte, error) {
	m.Helper()
	f, err := m.cl.Open(m.k, m.find(name), syscall.O_RDONLY, false)
	if err != nil {
		return nil, err
	}
	defer m.cl.Release(f)
	return m.cl.Read(m.k, f, 0, 1<<20)
}

func (m *mixedTree) wantWhole(names ...string) {
	m.Helper()
	for _, name := range names {
		if got, err := m.read(name); err != nil || !bytes.Equal(got, m.content[name]) {
			m.Errorf("%s has %d other bytes: %v", name, len(got), err)
		}
	}
}

func (m *mixedTree) wantEIO(names ...string) {
	m.Helper()
	for _, name := range names {
		if got, err := m.read(name); !errors.Is(err, syscall.EIO) && !errors.Is(err, client.ErrObject) {
			m.Errorf("%s has %d bytes: %v, want EIO", name, len(got), err)
		}
	}
}

// wantListed compares the paths that have one cause.
func (m *mixedTree) wantListed(cause walk.Cause, want ...string) {
	m.Helper()
	m.must(m.cl.Sync(m.Context()))
	list, err := ListDamage(m.Context(), m.l.Env, nil)
	m.must(err)
	var got []string
	for _, h := range list {
		if h.Cause == cause {
			got = append(got, h.Path)
		}
	}
	slices.Sort(want)
	if !slices.Equal(slices.Compact(got), want) {
		m.Errorf("%s: want %q in %+v", cause, want, list)
	}
}

func (m *mixedTree) accept(paths ...string) {
	m.Helper()
	_, err := AcceptDamage(m.Context(), m.l.Env, paths, nil)
	m.must(err)
}

func (m *mixedTree) loseDirs(inos ...wire.Ino) {
	for _, ino := range inos {
		m.do(m.dirObject(ino), wire.ObjOp{Kind: wire.ObjRemove})
	}
}

func (m *mixedTree) repairOffline(losses ...clustermap.Loss) {
	m.Helper()
	opt := walk.RepairOptions{UndoPath: filepath.Join(m.TempDir(), "undo"), Allowed: func() error { return nil }, Losses: losses}
	_, err := walk.Repair(m.Context(), m.s, m.p, opt)
	m.must(err)
}

func closedLoss(pool uint32) clustermap.Loss {
	return clustermap.Loss{PG: wire.PGID{Pool: pool}, PGNum: 1, Closed: true}
}

func TestAGuessedFileFailsUntilItIsAcceptedOrReplaced(t *testing.T) {
	m := newMixedTree(t)
	m.clone("/w/linked")
	_, err := m.cl.Link(m.k, m.ino["/w/linked"], wire.RootIno, "link")
	m.must(err)
	m.whileStopped(func() { m.loseDirs(m.ino["/w"], m.ino["/w/sub"], wire.LinksDir(0, mds.ShardOf(m.ino["/w/linked"]))) })
	_, err = RepairDamage(t.Context(), m.l.Env, false, nil)
	m.must(err)
	m.wantWhole("/w/small", "/w/sub/deep")
	_, err = m.cl.Setattr(m.k, m.find("/w/striped"), client.SetAttr{Set: wire.SetMode, Attr: wire.SetAttr{Mode: 0o644}})
	m.must(err)
	m.mkdir("/w/.snap/s")
	inSnapshot := []string{"/w/.snap/s/clone", "/w/.snap/s/striped"}
	guessed := append([]string{"/link", "/w/clone", "/w/striped"}, inSnapshot...)
	m.wantEIO(guessed...)
	m.wantListed(walk.CauseGuessed, guessed...)

	m.accept("/w/striped", "/link")
	delete(m.content, "/w/clone")
	m.write("/w/clone", 0, 200_000)
	m.wantWhole("/w/striped", "/w/clone")
	m.wantListed(walk.CauseGuessed, inSnapshot...)
}

func TestLostAndFoundIsListedAndServesNoGuess(t *testing.T) {
	m := newMixedTree(t)
	m.whileStopped(func() {
		m.loseDirs(m.ino["/w"])
		m.repairOffline()
	})
	found := func(name string) string { return "/lost+found/" + mds.StrayName(m.ino[name]) }
	m.content[found("/w/small")] = m.content["/w/small"]
	m.wantWhole(found("/w/small"))
	m.wantEIO(found("/w/clone"), found("/w/striped"))
	m.wantListed(walk.CauseGuessed, found("/w/clone"), found("/w/striped"))
	m.wantListed(walk.CauseNamesLost, "/lost+found", "/w")
	m.accept()
	m.wantListed(walk.CauseGuessed)
	m.wantListed(walk.CauseNamesLost)
}

// Only fsck can replace the journal, but it must not take the entries of the root for orphans.
func TestPathsSurviveAPGWithAJournalAndTheRoot(t *testing.T) {
	m := newMixedTree(t)
	m.whileStopped(func() {
		m.loseDirs(wire.BaseDir(0), wire.RootIno)
		for _, name := range []string{"journal.0.head", "journal.0.00000000"} {
			m.do(wire.ObjectID{Pool: m.p.MetaPool, Name: name}, wire.ObjOp{Kind: wire.ObjRemove})
		}
		m.repairOffline(closedLoss(m.p.MetaPool))
	})
	m.wantWhole(slices.Collect(maps.Keys(m.content))...)
	m.wantListed(walk.CauseRecordLost, "/image", "/w")
}

func TestALostJournalStaysListedUntilItIsAccepted(t *testing.T) {
	m := newMixedTree(t)
	m.whileStopped(func() {
		m.do(wire.ObjectID{Pool: m.p.MetaPool, Name: "journal.0.00000000"}, wire.ObjOp{Kind: wire.ObjRemove})
		m.repairOffline()
	})
	m.wantListed(walk.CauseNamesLost, "/")
	m.accept("/")
	m.wantListed(walk.CauseNamesLost)
}

func TestACloneKeepsTheLossesOfItsOriginUntilTheyAreOverwritten(t *testing.T) {
	m := newMixedTree(t)
	const lostAt, lostBytes = 8192, 16384
	origin := wire.DataObject(m.p.DataPool, m.ino["/image/f"], 1)
	m.do(origin, wire.ObjOp{Kind: wire.ObjZero, Off: lostAt, Len: lostBytes})
	m.do(origin, wire.ObjOp{Kind: wire.ObjMarkLost, Off: mixedObjectBytes, Len: mixedObjectBytes})
	m.must(m.cl.Rename(m.k, wire.RootIno, "image", wire.RootIno, "moved", 0))
	m.write("/w/clone", mixedObjectBytes+lostAt, 100)
	m.wantEIO("/w/clone")
	m.wantListed(walk.CauseChecksum, "/moved/f", "/moved/.snap/s/f", "/w/clone")
	m.write("/w/clone", mixedObjectBytes+lostAt+100, lostBytes-100)
	m.wantWhole("/w/clone")
	m.wantListed(walk.CauseChecksum, "/moved/f", "/moved/.snap/s/f")
}

func TestDataOfAnOlderCopyIsListedUnderAllItsNames(t *testing.T) {
	m := newMixedTree(t)
	want := []string{"/image/.snap/s/f", "/w/small", "/w/sub/deep", "/w/striped"}
	for i := range 10 { // more than a journal entry repeats
		_, err := m.cl.Link(m.k, m.ino["/w/small"], wire.RootIno, fmt.Sprint(i))
		m.must(err)
		want = append(want, fmt.Sprint("/", i))
	}
	m.must(m.cl.Sync(t.Context()))
	_, err := walk.RepairOnline(t.Context(), m.s, m.p, walk.OnlineOptions{OnlyLosses: true, Losses: []clustermap.Loss{closedLoss(m.p.DataPool)}})
	m.must(err)
	delete(m.content, "/image/f")
	m.write("/image/f", 0, 300_000)
	m.wantListed(walk.CauseRevived, want...)
	m.accept()
	m.wantListed(walk.CauseRevived)
	m.wantWhole("/w/small", "/w/striped")
}

func TestARevivalRepeatsTheTruncationsThatItsCopyHasMissed(t *testing.T) {
	m := newMixedTree(t)
	const kept = 1000
	original := m.content["/image/f"]
	stale := func(name string, index uint64) {
		m.do(wire.DataObject(m.p.DataPool, m.ino[name], index), wire.ObjOp{Kind: wire.ObjWrite, Off: 50_000, Len: 6, Data: []byte("secret")})
	}
	resize := func(name string, size int) {
		_, err := m.cl.Setattr(m.k, m.find(name), client.SetAttr{Set: wire.SetSize, Attr: wire.SetAttr{Size: uint64(size)}})
		m.must(err)
		m.content[name] = append(bytes.Clone(m.content[name]), make([]byte, size)...)[:size]
	}
	resize("/image/f", kept)
	m.whileStopped(func() {
		stale("/image/f", 0)
		stale("/image/f", 1)
		stale("/w/small", 2)
		opt := walk.OnlineOptions{OnlyLosses: true, Losses: []clustermap.Loss{closedLoss(m.p.DataPool)}}
		for _, want := range []int{0, 3} {
			rep, err := walk.RepairOnline(t.Context(), m.s, m.p, opt)
			m.must(err)
			if rep.CutObjects != want {
				t.Errorf("with confirmed metadata %v, %d objects are cut", opt.Confirmed, rep.CutObjects)
			}
			opt.Confirmed = true
		}
	})
	resize("/image/f", 3*mixedObjectBytes)
	resize("/w/small", 3*mixedObjectBytes)
	m.content["/image/.snap/s/f"] = original
	m.wantWhole("/image/f", "/image/.snap/s/f", "/w/small", "/w/striped")
}

func TestARevivedJournalListsTheTreeOfItsRank(t *testing.T) {
	m := newMixedTree(t)
	m.whileStopped(func() {
		_, err := walk.RepairOnline(t.Context(), m.s, m.p, walk.OnlineOptions{OnlyLosses: true, Losses: []clustermap.Loss{closedLoss(m.p.MetaPool)}})
		m.must(err)
	})
	list, err := ListDamage(t.Context(), m.l.Env, nil)
	m.must(err)
	if !slices.ContainsFunc(list, func(h walk.Hurt) bool { return h.Path == "/" && strings.Contains(h.Note, "journal of rank 0") }) {
		t.Errorf("nothing says that the journal may lack changes: %+v", list)
	}
}

// addPool returns both data pools.
func (m *mixedTree) addPool() []uint32 {
	for _, words := range [][]string{{"pool", "create", "cold", "size=1", "pg_num=1"}, {"fs", "add-data-pool", "cold"}} {
		_, err := connect.MonCommand(m.Context(), m.s.mon, words...)
		m.must(err)
	}
	m.must(poll(m.Context(), func() bool { return len(m.s.mon.FSMap().DataPools()) == 2 }))
	pools := m.s.mon.FSMap().DataPools()
	m.p.AddedPools = pools[1:]
	return pools
}

func TestARepairKeepsASoundFileInItsPool(t *testing.T) {
	m := newMixedTree(t)
	stale := wire.DataObject(m.addPool()[1], m.ino["/w/small"], 0)
	m.whileStopped(func() {
		m.do(stale, wire.ObjOp{Kind: wire.ObjWrite, Len: 5, Data: []byte("stale")})
		m.repairOffline()
	})
	m.wantWhole("/w/small")
}

// The first snapshot reads the pool that the file has left, and the second the other. Both lose their PG.
// No directory differs between the two.
func TestAMovedFileIsMarkedInBothPools(t *testing.T) {
	m := newMixedTree(t)
	pools := m.addPool()
	file := m.find("/w/sub/deep")
	m.mkdir("/.snap/before")
	testkit.Await(t, "the move", func() error {
		return m.cl.MoveToPool(t.Context(), client.PoolMove{Ino: file, Pool: pools[1], Since: wire.Time{Sec: math.MaxInt64},
			Admit: func(context.Context, uint64) (func(), error) { return func() {}, nil }, Copied: func(uint64) {}})
	})
	m.mkdir("/.snap/after")
	m.must(m.cl.Unlink(m.k, m.ino["/w/sub"], "deep"))
	m.must(m.cl.Sync(t.Context()))
	m.hangUp()
	m.dial()
	var lost []clustermap.Loss
	for i, pool := range pools {
		lost = append(lost, closedLoss(pool))
		object := wire.DataObject(pool, file, 0)
		testkit.Await(t, "the removal of the object", func() bool {
			r, err := m.s.obj.Do(t.Context(), object, []wire.ObjOp{{Kind: wire.ObjStat}}, objecter.Options{})
			return err == nil && r.Errno == uint32(syscall.ENOENT)
		})
		m.do(object, wire.ObjOp{Kind: wire.ObjTrim, Off: uint64(2 + i)}) // the layer of that snapshot is all there is
	}
	m.must(m.cl.Sync(t.Context()))
	_, err := walk.RepairOnline(t.Context(), m.s, m.p, walk.OnlineOptions{OnlyLosses: true, Losses: lost})
	m.must(err)
	m.wantEIO("/.snap/before/w/sub/deep", "/.snap/after/w/sub/deep")
}
