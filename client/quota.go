package client

import (
	"errors"
	"maps"
	"os"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/wire"
)

// Which quotas apply to an inode. allowance.go enforces them; see docs/internals/quotas.md.

const (
	maxRealms     = 4096 // cached ones that hold no allowance
	maxRealmDepth = 4096 // a longer chain is a cycle of entries from before and after a rename
	realmTries    = 8
)

// quotas is the client's cache of realms.
type quotas struct {
	gen    uint32 // what was learned under an older one must be asked again
	realms map[wire.Ino]*realm
	toJoin map[*Inode]struct{} // files whose quotas are being looked up; see joinSoon
}

// realm is a directory with a quota, or one at which a rank's knowledge of ancestors ends.
type realm struct {
	ino    wire.Ino
	at     *session
	gen    uint32
	parent wire.Ino // the next realm above; 0: none
	limit  wire.QuotaAmount

	allowance wire.QuotaAmount // not spent yet
	busy      wire.QuotaAmount // spent by operations in progress
	asking    bool
	answered  event
	releasing *wire.QuotaRelease // the answer to a recall in progress
	refused   wire.QuotaAmount   // the last need that did not fit; zero once as much has
	joined    bool               // the next recall will include this client
}

// inodeQuota places an inode in a realm.
type inodeQuota struct {
	realm    wire.Ino
	gen      uint32
	unlinked bool // it stays in the realm of its last name
	inUse    bool // the last answer of askKernelUse
	asking   bool // its next one is awaited
}

func (q *inodeQuota) learn(realm wire.Ino, gen uint32) {
	if q.gen, q.unlinked = gen, realm == wire.RealmUnlinked; !q.unlinked {
		q.realm = realm
	}
}

// reset forgets all allowances, and makes everything else doubtful. A rank that takes over knows
// of no allowance, and its predecessor may have died with a notice unsent.
func (q *quotas) reset() {
	q.gen++
	for _, r := range q.realms {
		r.allowance, r.joined = wire.QuotaAmount{}, false
	}
}

// trusts reports whether to go by what was learned under gen. While its rank fails over, the last
// answer stands, so that writes go on.
func (q *quotas) trusts(gen uint32, from *session) bool {
	return gen == q.gen || gen != 0 && from.known && from.state != sessOpen
}

func (c *Client) realm(ino wire.Ino) *realm {
	q := &c.quotas
	r := q.realms[ino]
	if r != nil {
		return r
	}
	if len(q.realms) >= maxRealms {
		maps.DeleteFunc(q.realms, func(_ wire.Ino, r *realm) bool {
			return !r.asking && !r.joined && r.releasing == nil && r.allowance.IsZero() && r.busy.IsZero()
		})
	}
	r = &realm{ino: ino, at: c.rank0}
	if in := c.inodes[ino]; in != nil {
		r.at = in.at
	}
	q.realms[ino] = r
	return r
}

// unlimited reports whether in is known to lie in no realm.
func (in *Inode) unlimited() bool { return in.quota.realm == 0 && in.quota.gen == in.c.quotas.gen }

// cachedQuotas returns the realms with limits from ino upwards, up to the first that is not current.
func (c *Client) cachedQuotas(ino wire.Ino) (limited []*realm, stale *realm) {
	for depth := 0; ino != 0; depth++ {
		r := c.realm(ino)
		if depth == maxRealmDepth {
			c.quotas.gen++
			return nil, r
		}
		if !c.quotas.trusts(r.gen, r.at) {
			return limited, r
		}
		if !r.limit.IsZero() {
			limited = append(limited, r)
		}
		ino = r.parent
	}
	return limited, nil
}

// quotasOf returns the quotas that apply to in, innermost first. It may drop the lock.
func (c *Client) quotasOf(k *Caller, in *Inode) ([]*realm, error) {
	for misses := 0; ; {
		if gen := c.quotas.gen; !c.quotas.trusts(in.quota.gen, in.at) {
			cl, err := c.do(k, &wire.Request{Op: wire.OpGetattr, Ino: in.ino})
			c.doneWith(cl)
			if err != nil && !noQuota(err) { // the operation itself will tell
				return nil, err
			}
			in.quota.gen = max(in.quota.gen, gen)
		}
		limited, stale := c.cachedQuotas(in.quota.realm)
		if stale == nil {
			return limited, nil
		}
		_, err := c.askQuota(k, stale, wire.QuotaRequest{})
		switch {
		case err == nil:
		case errors.Is(err, eSTALE) && !in.quota.unlinked && misses < realmTries:
			misses++ // it was removed, so the chain has changed
			c.quotas.gen++
		case noQuota(err):
			stale.gen, stale.limit = c.quotas.gen, wire.QuotaAmount{}
		default:
			return nil, err
		}
	}
}

// noQuota reports whether err says that an inode was removed, is out of the key's reach, or is with
// a rank of version 0.1.0, which has no quotas.
func noQuota(err error) bool {
	return slices.Contains([]error{eSTALE, eNOENT, syscall.EACCES, syscall.ENOSYS}, err)
}

func (c *Client) sendQuota(k *Caller, r *realm, q wire.QuotaRequest) *call {
	cl := &call{req: &wire.Request{Op: wire.OpQuota, Ino: r.ino, UID: k.UID, PID: k.PID, Quota: &q}, done: make(chan struct{})}
	if r.at.gone() {
		r.at = c.rank0
	}
	c.startOn(r.at, r.ino, cl)
	return cl
}

func (c *Client) askQuota(k *Caller, r *realm, q wire.QuotaRequest) (*wire.QuotaReply, error) {
	cl := c.sendQuota(k, r, q)
	if err := c.finish(k, cl); err != nil {
		return nil, err
	}
	if cl.reply.Quota == nil {
		return nil, eIO
	}
	return cl.reply.Quota, nil
}

// onQuotaReply runs in the order of the session. It spends what the caller needs at once, because
// a recall may follow before the caller runs.
func (c *Client) onQuotaReply(cl *call) {
	m := cl.reply.Quota
	if m == nil {
		return
	}
	r, need := c.realm(cl.req.Ino), cl.req.Quota.Need
	r.at, r.gen, r.parent, r.limit = cl.s, c.quotas.gen, m.Parent, m.Limit
	r.allowance = r.allowance.Plus(m.Grant)
	r.joined = !m.Limit.IsZero() && (r.joined || !m.Grant.IsZero())
	if !cl.gone {
		r.spend(need)
	}
}

// sameQuotas fails with EXDEV unless the same quotas apply to both inodes. A rename or link would
// otherwise carry usage past a limit; mv(1) copies instead.
func (c *Client) sameQuotas(k *Caller, a, b *Inode) error {
	for {
		gen := c.quotas.gen
		from, err := c.quotasOf(k, a)
		if err != nil {
			return err
		}
		to, err := c.quotasOf(k, b)
		if err != nil || slices.EqualFunc(from, to, func(x, y *realm) bool { return x.ino == y.ino }) {
			return err
		}
		if gen == c.quotas.gen {
			return syscall.EXDEV
		}
	}
}

// permitXattr leaves quotas to the administrator, or to the user who runs the mount.
func permitXattr(k *Caller, name string) error {
	if name != wire.QuotaBytesXattr && name != wire.QuotaFilesXattr || !k.Thread {
		return nil
	}
	if k.UID != 0 && int(k.UID) == os.Geteuid() || k.creds().Capable(unix.CAP_SYS_ADMIN) {
		return nil
	}
	return syscall.EPERM
}

// Quota returns the limits of a directory itself, and its usage.
func (c *Client) Quota(k *Caller, dir wire.Ino) (limit, used wire.QuotaAmount, err error) {
	c.mu.Lock()
	defer c.unlockFlush()
	m, err := c.askQuota(k, c.realm(dir), wire.QuotaRequest{Usage: true})
	if err != nil {
		return limit, used, err
	}
	return m.Limit, m.Used, nil
}

// limitStatfs fits st to the quotas of the mount's root. The innermost one gives size and usage,
// and the tightest one what is available.
func (c *Client) limitStatfs(k *Caller, st *wire.Statfs) error {
	limited, err := c.quotasOf(k, c.root)
	if err != nil {
		return err
	}
	for _, r := range slices.Backward(limited) {
		m, err := c.askQuota(k, r, wire.QuotaRequest{Usage: true})
		if noQuota(err) {
			continue
		}
		if err != nil {
			return err
		}
		free := m.Limit.Minus(m.Used)
		if m.Limit.Bytes != 0 {
			st.Total, st.Avail = m.Limit.Bytes, min(st.Avail, free.Bytes)
			st.Unavailable = free.Bytes - st.Avail
		}
		if m.Limit.Files != 0 || st.MaxInodes == 0 {
			st.Inodes, st.MaxInodes = m.Used.Files, m.Limit.Files
		}
	}
	return nil
}
