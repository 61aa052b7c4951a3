package mds

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/wire"
)

func turnOnAccounting(dir wire.Ino) *wire.Request {
	return &wire.Request{Op: wire.OpSetxattr, Ino: dir, Xname: wire.QuotaAccountingXattr, Xval: []byte("1")}
}

// Such a mount would let anybody who may write to the directory change its limits.
func TestOlderMountsCannotChangeAccounting(t *testing.T) {
	newWorld(t, 1).client().fails(turnOnAccounting(wire.RootIno), errno.EPERM)
}

func TestManyOwnersSurviveCrashes(t *testing.T) {
	w := newWorld(t, 1)
	c := w.client()
	for _, s := range w.r.sessions.All() {
		s.Features |= wire.ClientOwners
	}
	dir := c.mkdir(wire.RootIno, "d")
	c.must(turnOnAccounting(dir))
	for uid := uint32(1); uid <= 90; uid++ {
		c.must(&wire.Request{Op: wire.OpSymlink, Ino: dir, Name: fmt.Sprint(uid), Target: "abc", UID: uid})
		if uid%30 != 0 {
			continue
		}
		w.quiet()
		w.restart()
		r := c.must(&wire.Request{Op: wire.OpQuota, Ino: dir, Quota: &wire.QuotaRequest{Usage: true, Report: &wire.OwnerQuery{}}}).Quota.Report
		if r.Counted != uint64(uid)+1 || len(r.Rows) != int(uid)+2 {
			t.Fatalf("%d users have %d inodes in %d rows", uid, r.Counted, len(r.Rows))
		}
	}
}

// newAccountingWorld has the empty directories d0 and d1 with ranks 0 and 1. Nothing changes in them,
// so accounting alone decides their sums.
func newAccountingWorld(t *testing.T) *pactWorld {
	w := newPactWorld(t, 1, 2)
	for _, rank := range w.rk.w {
		for _, s := range rank.r.sessions.All() {
			s.Features |= wire.ClientOwners
		}
	}
	w.rk.rest()
	return w
}

func (w *pactWorld) setAccounting(value string) {
	w.rk.t.Helper()
	w.must(&wire.Request{Op: wire.OpSetxattr, Ino: root, Xname: wire.QuotaAccountingXattr, Xval: []byte(value)})
}

// longLagMillis keeps a rank from reporting while a test turns accounting off.
const longLagMillis = 6000

// runFor lets time pass even while a message is held back.
func (w *pactWorld) runFor(millis int) {
	for range millis {
		w.rk.progress()
		w.rk.w[0].tick(1e6)
	}
}

// countsOwnersOf reports whether rank 0 counts any owner for an entry of the root that rank 1 has.
func (w *pactWorld) countsOwnersOf(name string) bool {
	return w.rk.w[0].r.cache.Inode(root).Dir().Lookup(name).ForeignRstat().Owners != ""
}

func TestImportedRootReportsSumsThatHaveReturnedToZero(t *testing.T) {
	w := newAccountingWorld(t)
	w.setAccounting("1")
	w.rk.rest()
	w.rk.w[1].r.cfg.NestLagNs = longLagMillis * 1e6
	if reply := w.u.pin(w.d[0], 1); reply.Errno != 0 {
		t.Fatalf("pin: errno %d", reply.Errno)
	}
	if !w.countsOwnersOf("d0") {
		t.Fatal("the owner of d0 was never counted")
	}
	w.setAccounting("0")
	w.runFor(2 * longLagMillis)
	if w.countsOwnersOf("d0") {
		t.Error("the owner of d0 is still counted")
	}
}

func TestRootReportsAgainAfterALostAcknowledgement(t *testing.T) {
	w := newAccountingWorld(t)
	arrive := w.undelivered("wire.SumsTaken at mds.1")
	w.setAccounting("1")
	w.runFor(2000)
	if !w.countsOwnersOf("d1") {
		t.Fatal("the owner of d1 was never counted")
	}
	w.rk.w[1].crash()
	w.rk.w[1].cfg.NestLagNs = longLagMillis * 1e6
	arrive()
	w.rk.rest()
	w.setAccounting("0")
	w.runFor(2 * longLagMillis)
	if w.countsOwnersOf("d1") {
		t.Error("the owner of d1 is still counted")
	}
}
