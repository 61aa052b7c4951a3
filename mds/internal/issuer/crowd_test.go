package issuer_test

import (
	"testing"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// watchedDir counts how often the lock engine and the issuer look at a single cap.
type watchedDir struct {
	*cache.Inode
	issuer.Host
	visits int
}

func (d *watchedDir) Client(i int) locker.ClientCaps { d.visits++; return d.Inode.Client(i) }
func (d *watchedDir) Prepared(*cache.Inode) bool     { d.visits++; return false }

type reissuer struct {
	locker.Host
	reissue func()
}

func (h reissuer) Reissue(locker.Object)  { h.reissue() }
func (reissuer) Pin(locker.Object, int)   {}
func (reissuer) Wake(*locker.LockSet)     {}
func (reissuer) Absorb(*locker.Lock) bool { return true }

// Each create takes ifile from sync to lock and back. Once Fs is revoked, that concerns no client.
func TestUpdateOfASharedDirectoryVisitsNoCap(t *testing.T) {
	const clients = 50
	f := open(0)
	dir := &watchedDir{Inode: f.Add(f.Root, "d", record.ModeDir), Host: f.Caps.Host}
	for id := range uint64(clients) {
		s := f.Client(10 + id)
		for range 2 { // the second client gets Fs only when the first is no longer the loner
			f.Caps.Stat(dir.Inode, s, wire.MaskAll, 0)
			f.Flush()
		}
	}
	for i := range dir.Lock {
		dir.Lock[i].Init(dir.Lock[i].Type(), dir)
	}
	f.Caps.Host = dir
	engine := locker.New(reissuer{reissue: func() { f.Caps.Reissue(dir.Inode) }})
	set := locker.LockSet{Owner: locker.Owner{Client: 10}}
	update := func() bool {
		set.Begin()
		set.Wr(&dir.Lock[cache.LockFile])
		set.Acquire(engine)
		engine.Settle()
		done, _ := set.Acquire(engine)
		if done {
			set.Release(engine)
			engine.Settle()
		}
		return done
	}
	if update() || f.Caps.Stats().Revokes != clients {
		t.Fatalf("the first update must wait for %d revokes: %+v", clients, f.Caps.Stats())
	}
	for _, rec := range dir.Caps.All() {
		rec.Answer(rec.Seq, caps.AllShared&^caps.FileShared)
	}
	engine.Changed(dir)
	for range 2 { // the update that waited, and one that tightens the bounds
		if !update() {
			t.Fatal("an update waits although Fs is back")
		}
	}
	dir.visits = 0
	moves := engine.Moves
	if !update() || engine.Moves == moves || dir.visits != 0 {
		t.Errorf("%d transitions visited %d caps", engine.Moves-moves, dir.visits)
	}
}
