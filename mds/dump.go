package mds

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/locksvc"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// Dumps show a running rank to people; values that encode as JSON.

// Barrier is the OSDMap epoch that everything given from now on carries (K1).
func (r *Rank) Barrier() wire.Epoch { return r.store.Barrier() }

// SessionInfo is one row of `capstan sessions`.
type SessionInfo struct {
	Client   string `json:"client"`
	Key      string `json:"key"`
	Host     string `json:"host"`
	PID      uint32 `json:"pid"` // of the mount's process on that host; 0: it did not say
	State    string `json:"state"`
	Caps     int    `json:"caps"`
	Leases   int    `json:"leases"`
	Parked   int    `json:"requests"`
	Unsafe   int    `json:"unsafe"`
	Asked    int    `json:"revokes"` // unanswered
	RenewSec int64  `json:"renewed_seconds_ago"`
	Queued   int    `json:"queued"` // messages that wait for the journal

	AuthKey  string `json:"auth_key,omitempty"`  // the name of its key
	AuthPath string `json:"auth_path,omitempty"` // to which that key is confined, such as a volume

	BlockedBy string `json:"blocked_by,omitempty"` // the OSD that does not answer it, while others wait for it
}

// DumpSessions lists the sessions, evicted ones whose caches may live on included.
func (r *Rank) DumpSessions() []SessionInfo {
	out := []SessionInfo{}
	asked := map[uint64]int{}
	for _, a := range r.caps.Revokes.Pending {
		asked[a.Session.ID()]++
	}
	for _, s := range slices.Concat(r.sessions.All(), r.sessions.Fenced()) {
		out = append(out, SessionInfo{Client: s.Instance.String(), Key: fmt.Sprintf("%x", s.ID()), Host: s.Mount(), PID: s.PID(), State: s.State().String(),
			Caps: s.Caps.Len(), Leases: s.Leases.Len(), Parked: len(s.Parked), Unsafe: s.Unsafe(), Asked: asked[s.ID()],
			RenewSec: (r.env.Now - s.LastRenew) / 1e9, Queued: s.Queued()})
		if b := s.Blocked(); asked[s.ID()] > 0 && b.At != 0 && r.env.Now-b.At <= r.sessions.Times.Revoke && b.OSD != wire.NoOSD {
			out[len(out)-1].BlockedBy = fmt.Sprintf("osd.%d", b.OSD)
		}
		if info := &out[len(out)-1]; s.Key != nil {
			info.AuthKey, info.AuthPath = s.Key.Name, s.Key.Path
		}
	}
	return out
}

// DumpAbsent lists the evicted clients that have no session left, and may still reclaim.
func (r *Rank) DumpAbsent() (out []SessionInfo) {
	for _, a := range r.sessions.Absences.Standing() {
		if r.sessions.Find(a.Instance.Nonce) == nil {
			out = append(out, SessionInfo{Client: a.Instance.String(), Key: fmt.Sprintf("%x", a.Instance.Nonce), Host: a.Mount,
				State: "absent", RenewSec: r.sessions.Absences.SilentSec(a)})
		}
	}
	return out
}

// CapInfo is one client's cap on an inode.
type CapInfo struct {
	Client   string `json:"client"`
	Host     string `json:"host"`
	PID      uint32 `json:"pid,omitempty"`
	Pending  string `json:"pending"`
	Issued   string `json:"issued"`
	Wanted   string `json:"wanted"`
	Seq      uint32 `json:"seq"`
	MaxSize  uint64 `json:"max_size,omitempty"`
	Revoking string `json:"revoking,omitempty"`
	Since    int64  `json:"revoking_ms,omitempty"`
	Deadline int64  `json:"deadline_ms,omitempty"` // until it is evicted, or what it owes is taken
	Stale    bool   `json:"stale,omitempty"`
}

// InodeInfo is one inode with its caps and what each lock allows.
type InodeInfo struct {
	Ino   string     `json:"ino"`
	Rank  int32      `json:"rank"`
	Path  string     `json:"path"`
	Size  uint64     `json:"size"`
	Loner uint64     `json:"loner,omitempty"`
	Caps  []CapInfo  `json:"caps"`
	Locks []LockInfo `json:"locks,omitempty"`

	FileLocks []FileLockInfo `json:"file_locks,omitempty"`
}

// FileLockInfo is one flock or fcntl lock that is held or awaited.
type FileLockInfo locksvc.FileLockInfo

// LockInfo is one lock of it. For names in words what Awaits names by session key.
type LockInfo struct {
	locker.Info
	For []On `json:"for,omitempty"`
}

func (r *Rank) dumpPath(in *cache.Inode) string {
	var parts []string
	walk := r.subtrees.Walk()
	for p := in; p != nil && p.Primary() != nil; p = p.Parent() {
		if to := walk.Visit(p); to != p {
			parts, p = append(parts, "…"), to
		}
		if m := r.subtrees.Get(p.Ino()); m != nil && m.State == record.Imported {
			parts = append(parts, strings.TrimPrefix(r.replicas.Ancestors.RowPath(m), "/"))
			break
		}
		parts = append(parts, p.Primary().Name())
	}
	slices.Reverse(parts)
	return strings.Join(parts, "/")
}

func (r *Rank) info(in *cache.Inode) *InodeInfo {
	out := &InodeInfo{Ino: in.Rec.Ino.String(), Rank: int32(r.cfg.Rank), Path: r.dumpPath(in), Size: in.Rec.Size, Loner: in.Caps.LonerOf(), Caps: []CapInfo{}}
	for _, rec := range in.Caps.All() {
		c := CapInfo{Client: fmt.Sprintf("%x", rec.Client), Pending: rec.Pending.String(), Issued: rec.Issued.String(), Wanted: rec.Wanted.String(),
			Seq: rec.Seq, MaxSize: rec.MaxSize, Stale: rec.Stale}
		if s := r.sessions.Find(rec.Client); s != nil {
			c.Client, c.Host, c.PID = s.Instance.String(), s.Mount(), s.PID()
		}
		if rec.Revoking() {
			c.Revoking, c.Since = rec.Owed().String(), (r.env.Now-rec.RevokedAt)/1e6
			c.Deadline = On(r.caps.Revokes.Blocker(rec.Client, in, nil)).DeadlineMs
		}
		out.Caps = append(out.Caps, c)
	}
	return out
}

// DumpCaps shows who may cache what of one inode.
func (r *Rank) DumpCaps(name string) (*InodeInfo, error) {
	in, err := r.explain.Find(name)
	if err != nil {
		return nil, err
	}
	return r.info(in), nil
}

// DumpLocks shows the locks of one inode, of its home dentry with it, and of what several ranks have of a directory.
func (r *Rank) DumpLocks(name string) (*InodeInfo, error) {
	in, err := r.explain.Find(name)
	if err != nil {
		if n, e := strconv.ParseUint(name, 0, 64); e == nil && len(r.replicas.Locks(wire.Ino(n))) > 0 {
			return r.replicaLocks(wire.Ino(n)), nil
		}
		return nil, err
	}
	out := r.info(in)
	if in.Primary() != nil {
		r.addLocks(out, &in.Primary().Lock[0])
	}
	for i := range in.Lock {
		r.addLocks(out, &in.Lock[i])
	}
	r.addLocks(out, r.replicas.Locks(in.Ino())...)
	r.addLocks(out, r.snaps.cut.Locks(in)...)
	if in.Primary() != nil {
		r.addLocks(out, r.requests.Version(in.Primary()))
	}
	r.addLocks(out, r.requests.Version(in))
	for _, l := range r.locks.Dump(in) {
		out.FileLocks = append(out.FileLocks, FileLockInfo(l))
	}
	return out, nil
}

func (r *Rank) addLocks(out *InodeInfo, locks ...*locker.Lock) {
	for _, l := range locks {
		d := LockInfo{Info: l.Describe()}
		if len(d.Awaits) > 0 {
			d.For = blockersOn(r.explain.Lock(l, nil))
		}
		out.Locks = append(out.Locks, d)
	}
}
