package mds

import (
	"testing"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/wire"
)

// A modified client sends asynchronous requests that its key does not allow.
func TestRankChecksAsynchronousRequestsOfASquashedKey(t *testing.T) {
	const user = 1000
	w := newWorld(t, 1)
	admin, c := w.client(), w.clientWith(&wire.Identity{RootSquash: true})
	home := admin.must(&wire.Request{Op: wire.OpMkdir, Ino: root, Name: "home", Mode: 0o777, UID: user, GID: user}).Target.Ino
	tmp := admin.must(&wire.Request{Op: wire.OpMkdir, Ino: root, Name: "tmp", Mode: 0o777}).Target.Ino
	roots := admin.must(&wire.Request{Op: wire.OpMknod, Ino: home, Name: "roots", Mode: 0o100644}).Target.Ino
	own := admin.must(&wire.Request{Op: wire.OpMknod, Ino: home, Name: "own", Mode: 0o100644, UID: user, GID: user}).Target.Ino
	for _, ino := range []wire.Ino{home, tmp, roots, own} {
		admin.drop(ino)
	}
	delegate := func(dir wire.Ino) *wire.Delegation {
		c.rest()
		c.must(&wire.Request{Op: wire.OpGetattr, Ino: dir, Mask: wire.MaskAll, Want: caps.FileShared | caps.FileExcl})
		return c.do(&wire.Request{Op: wire.OpDelegate, Ino: dir, Max: 10}).Delegation
	}
	if delegate(home) != nil {
		t.Fatal("a client that does not know the rules gets a delegation")
	}
	w.r.sessions.Get(uint64(c.key)).Features |= wire.ClientSquashedAsync
	var granted *wire.Delegation
	w.until("a delegation", func() bool {
		granted = delegate(home)
		return granted != nil
	})
	if delegate(tmp) != nil {
		t.Error("root's directory is delegated")
	}
	async := func(m wire.Request) *wire.Request {
		m.Flags = wire.ReqAsync
		m.UID = user
		m.GID = user
		return &m
	}
	c.must(async(wire.Request{Op: wire.OpSetattr, Ino: own, Set: wire.SetMode, Attr: wire.SetAttr{Mode: 0o600}}))
	for _, m := range []wire.Request{
		{Op: wire.OpSetattr, Ino: roots, Set: wire.SetMode, Attr: wire.SetAttr{Mode: 0o4777}},
		{Op: wire.OpSetattr, Ino: own, Set: wire.SetUID},
		{Op: wire.OpSetattr, Ino: own, Set: wire.SetGID},
		{Op: wire.OpSetxattr, Ino: roots, Xname: "user.a"},
		{Op: wire.OpMknod, Ino: home, Name: "disk", Mode: 0o60666, GivenIno: granted.FirstIno},
	} {
		c.fails(async(m), ePERM)
	}
}
