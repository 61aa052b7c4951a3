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
