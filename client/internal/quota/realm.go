// Package quota enforces quotas at the client; see docs/internals/quotas.md. An operation
// that adds bytes or files first spends an allowance of each quota above it (charge.go).
//
// Spending a cached allowance takes only this package's lock. Whatever asks a rank runs exclusively.
package quota

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"syscall"

	"github.com/capstan-fs/capstan/client/internal/capability"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/lock"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/request"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/client/internal/writeback"
	"github.com/capstan-fs/capstan/wire"
)

const (
	maxRealms = 1 << 15 // cached ones that hold no allowance
	maxDepth  = 4096    // a longer chain is a cycle of entries from before and after a rename
	maxMisses = 8
)

// Kernel uses inodes without opening them: by O_PATH, as a working directory or below a bind mount.
type Kernel interface {
	// Uses drops the kernel's cached names of a deleted inode, and reports whether the kernel still has
	// it then. It may block (F5).
	Uses(ino wire.Ino, isDir bool) bool
}

// Quotas has the realms of one client.
type Quotas struct {
	Env      *op.Env
	Sessions *session.Set
	Inodes   *inode.Table
	Requests *request.Sender
	Caps     *capability.Manager
	Data     *writeback.Writer
	Kernel   Kernel // nil: there is none

	mu     lock.Component // an exclusive operation need not take it
	realms map[key]*realm
	kept   int                       // realms that were in use when the others were last dropped
	toJoin map[*inode.Inode]struct{} // files whose quotas are being looked up
}

type key struct {
	ino   wire.Ino
	owner wire.Owner
}

// realm is a directory with a quota or accounting, or one at which a rank's knowledge of ancestors
// ends. With an owner, it is the quota of that user or group in the directory.
type realm struct {
	key
	policy wire.OwnerPolicy
	at     *session.Session
	gen    uint32
	parent wire.Ino // the next realm above; 0: none
	limit  wire.QuotaAmount

	allowance wire.QuotaAmount // not spent yet
	busy      wire.QuotaAmount // spent by operations in progress
	refused   wire.QuotaAmount // the last need that did not fit; zero once as much has
	asking    bool
	answered  op.Event
	releasing *wire.QuotaRelease // the answer to a recall in progress
	joined    bool               // the next recall will include this client
}

// Reset forgets all allowances, and doubts everything else. A rank that takes over knows of no
// allowance, and its predecessor may have died with a notice unsent. It needs an exclusive operation.
func (q *Quotas) Reset() {
	q.Inodes.QuotaGen.Add(1)
	for _, r := range q.realms {
		r.allowance, r.joined = wire.QuotaAmount{}, false
	}
}

// trusts reports whether to go by what was learned under gen. While its rank fails over, the last
// answer stands, so that writes go on.
func (q *Quotas) trusts(gen uint32, from *session.Session) bool {
	return gen == q.Inodes.QuotaGen.Load() || gen != 0 && from.Known() && !from.IsOpen()
}

func (q *Quotas) realm(k key) *realm {
	if q.realms[k] == nil {
		if len(q.realms) >= q.kept+maxRealms {
			maps.DeleteFunc(q.realms, func(_ key, r *realm) bool {
				return !r.asking && !r.joined && r.releasing == nil && r.allowance.IsZero() && r.busy.IsZero()
			})
			q.kept = len(q.realms)
		} else if q.realms == nil {
			q.realms = map[key]*realm{}
		}
		r := &realm{key: k, at: q.Sessions.With(0)}
		if in := q.Inodes.Get(k.ino); in != nil {
			r.at = cmp.Or(in.OwnerHint(), r.at)
		}
		q.realms[k] = r
	}
	return q.realms[k]
}

// unlimited reports whether in is known to lie in no realm.
func (q *Quotas) unlimited(in *inode.Inode) bool {
	return in.Quota.Realm() == 0 && in.Quota.Gen() == q.Inodes.QuotaGen.Load()
}

// chain returns the realms with limits from ino upwards, up to the first that is not current.
func (q *Quotas) chain(ino wire.Ino, s scope) (limited []*realm, stale *realm) {
	for depth := 0; ino != 0; depth++ {
		r := q.realm(key{ino: ino})
		if depth == maxDepth {
			q.Inodes.QuotaGen.Add(1)
			return nil, r
		}
		if !q.trusts(r.gen, r.at) {
			return limited, r
		}
		ino = r.parent
		if s.includes(r) {
			limited = append(limited, r)
		}
		for _, owner := range s.ownersIn(r) {
			if owner == wire.Everyone {
				continue
			}
			if own := q.realm(key{r.ino, owner}); !q.trusts(own.gen, own.at) {
				return limited, own
			} else if !own.limit.IsZero() {
				limited = append(limited, own)
			}
		}
	}
	return limited, nil
}

// cached returns the quotas of in if they are known. It needs mu.
func (q *Quotas) cached(in *inode.Inode, s scope) (limited []*realm, known bool) {
	limited, stale := q.chain(in.Quota.Realm(), s)
	return limited, stale == nil && q.trusts(in.Quota.Gen(), in.At)
}

// of returns the quotas that apply to in, innermost first.
func (q *Quotas) of(o *op.Op, in *inode.Inode, s scope) ([]*realm, error) {
	if q.unlimited(in) {
		return nil, nil
	}
	q.mu.Lock()
	limited, known := q.cached(in, s)
	q.mu.Unlock()
	if known {
		return limited, nil
	}
	defer o.SetExclusive(o.SetExclusive(true))
	for misses := 0; ; {
		if gen := q.Inodes.QuotaGen.Load(); !q.trusts(in.Quota.Gen(), in.At) {
			if err := q.Requests.Run(o, &wire.Request{Op: wire.OpGetattr, Ino: in.Ino}); err != nil && !noQuota(err) {
				return nil, err
			}
			in.Quota.Confirm(gen)
		}
		limited, stale := q.chain(in.Quota.Realm(), s)
		if stale == nil {
			return limited, nil
		}
		switch _, err := q.ask(o, stale, wire.QuotaRequest{}); {
		case err == nil:
		case errors.Is(err, syscall.ESTALE) && !in.Quota.Unlinked() && misses < maxMisses:
			misses++ // it was removed, so the chain has changed
			q.Inodes.QuotaGen.Add(1)
		case noQuota(err):
			stale.gen, stale.limit, stale.policy = q.Inodes.QuotaGen.Load(), wire.QuotaAmount{}, wire.OwnerPolicy{}
		default:
			return nil, err
		}
	}
}

// noQuota reports whether err says that an inode was removed, is out of the key's reach, or is with
// a rank of version 0.1.0, which has no quotas.
func noQuota(err error) bool {
	return slices.Contains([]error{syscall.ESTALE, syscall.ENOENT, syscall.EACCES, syscall.ENOSYS}, err)
}

func (q *Quotas) send(r *realm, ask wire.QuotaRequest, uid, pid uint32) *request.Call {
	ino := r.ino
	ask.Owner = r.owner
	cl := q.Requests.New(&wire.Request{Op: wire.OpQuota, Ino: ino, UID: uid, PID: pid, Quota: &ask})
	cl.OnReply = func(*inode.Inode) { // it spends at once, because a recall may come before the caller runs
		m := cl.Reply.Quota
		if m == nil {
			return
		}
		r := q.realm(r.key)
		r.policy = m.Policy
		r.at, r.gen, r.parent, r.limit = cl.Session, q.Inodes.QuotaGen.Load(), m.Parent, m.Limit
		r.allowance, r.joined = r.allowance.Plus(m.Grant), !m.Limit.IsZero() && (r.joined || !m.Grant.IsZero())
		if !cl.Abandoned {
			r.spend(ask.Need)
		}
	}
	at := r.at
	if at.Gone() {
		at = q.Sessions.With(0)
	}
	q.Requests.StartOn(cl, nil, at, ino)
	return cl
}

func (q *Quotas) ask(o *op.Op, r *realm, ask wire.QuotaRequest) (*wire.QuotaReply, error) {
	cl := q.send(r, ask, o.UID, o.PID)
	if err := q.Requests.Finish(o, cl); err != nil || cl.Reply.Quota == nil {
		return nil, cmp.Or(err, error(syscall.EIO))
	}
	return cl.Reply.Quota, nil
}

// Usage returns the limits of a directory itself, and what it uses.
func (q *Quotas) Usage(o *op.Op, dir wire.Ino) (limit, used wire.QuotaAmount, err error) {
	q.mu.Lock()
	r := q.realm(key{ino: dir})
	q.mu.Unlock()
	m, err := q.ask(o, r, wire.QuotaRequest{Usage: true})
	if err != nil {
		return limit, used, err
	}
	return m.Limit, m.Used, nil
}

// Limit fits st to the quotas above in, which is locked. The innermost one gives size and usage, and the
// tightest one what is available.
func (q *Quotas) Limit(o *op.Op, in *inode.Inode, st *wire.Statfs) error {
	limited, err := q.of(o, in, scope{})
	for _, r := range slices.Backward(limited) {
		limit, used, err := q.Usage(o, r.ino)
		if noQuota(err) {
			continue
		} else if err != nil {
			return err
		}
		if free := limit.Minus(used); limit.Bytes != 0 {
			st.Total, st.Avail = limit.Bytes, min(st.Avail, free.Bytes)
			st.Unavailable = free.Bytes - st.Avail
		}
		if limit.Files != 0 || st.MaxInodes == 0 {
			st.Inodes, st.MaxInodes = used.Files, limit.Files
		}
	}
	return err
}
