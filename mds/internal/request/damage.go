package request

import (
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/damage"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
)

// Refuses reports whether the request must fail with EIO, given that it would wait for a repair. An
// update that its program has seen succeed would be lost, so it first waits for a few retries.
func (q *Request) Refuses(needsRepair bool) bool {
	if !needsRepair || q.MustSucceed {
		return false
	}
	return !q.Acknowledged() || !q.p.Env.Damage.Grace(q.p.Env.Now)
}

// pinSound is PinInode, but refuses a file whose data the rank has failed to change. That file is
// locked until a retry succeeds.
func (q *Request) pinSound(in *cache.Inode) (*cache.Inode, errno.Code) {
	if q.Refuses(q.p.Env.Damage.Has(in.Ino(), damage.Data)) {
		return nil, errno.EIO
	}
	return q.PinInode(in), errno.OK
}

// failsToLoad reports whether the inode of a bare dentry cannot be read.
func failsToLoad(dn *cache.Dentry) bool { return dn.Dir().FailsOn(dn.Name()) }

var readReasons = []string{WaitDir, WaitHeader, WaitInode, WaitIndex}

// WakeForDamage runs the requests again that may be waiting for a failed operation, so that they fail too.
func (p *Pipeline) WakeForDamage(clients []*sessions.Session) {
	for _, s := range append(slices.Clip(clients), p.self) {
		p.Env.Work(len(s.Parked) / requestWork)
		for _, q := range p.Parked(s) {
			reads := slices.Contains(readReasons, q.Reason)
			onFile := q.In != nil && p.Env.Damage.Has(q.In.Ino(), damage.Data) && (q.Reason == WaitInline || q.Reason == WaitLock || q.Reason == WaitCaps)
			if (reads || onFile) && q.resume == nil && !q.MustSucceed {
				q.Wake()
			}
		}
	}
}
