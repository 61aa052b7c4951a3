package issuer

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

// Blocker describes the wait for a client's caps on in, or else its lease on dn.
func (r *Revokes) Blocker(client uint64, in *cache.Inode, dn *cache.Dentry) waits.Blocker {
	if client == cache.DormantClient && in != nil {
		if rec := r.caps.ReadDelegations.Holder(in.Parent()); rec != nil {
			client, in = rec.Client, in.Parent()
		}
	}
	r.Env.Work(1)
	s, what := r.Sessions.Find(client), "its answer"
	b := waits.Blocker{Kind: "client", Client: fmt.Sprintf("%x", client)}
	var of Revoke
	if in != nil {
		b.Ino, what, of.Cap = in.Ino().String(), fmt.Sprintf("caps of %v", in), in.Caps.Get(client)
	} else if dn != nil {
		what = fmt.Sprintf("the lease of %v", dn)
	}
	if s == nil {
		b.Text = fmt.Sprintf("client %x, of whom nothing is known, to give back %s", client, what)
		return b
	}
	b = r.onClient(b, s, what+": about to be asked")
	if dn != nil {
		of.Lease = dn.LeaseOf(s)
	} else if in != nil && (of.Cap == nil || !of.Cap.Revoking()) {
		return b
	}
	if in == nil && dn == nil {
		of.Session = s
	}
	if found, ok := r.find(of); ok {
		return r.Describe(found.stage, found.Revoke)
	}
	return b
}

type stagedRevoke struct {
	Revoke
	stage Stage
}

// find returns the pending revoke of the one cap, lease or session that key has. The index is made on
// demand, since a revoke that is answered in time is never looked for.
func (r *Revokes) find(key Revoke) (stagedRevoke, bool) {
	if found, ok := r.index[key]; r.index == nil || ok && !r.pending(found.Revoke) {
		r.index = map[Revoke]stagedRevoke{}
		for stage, v := range r.Pending {
			r.Env.Work(1)
			r.index[Revoke{Cap: v.Cap, Lease: v.Lease}] = stagedRevoke{v, stage}
			r.index[Revoke{Session: v.Session}] = stagedRevoke{v, stage}
		}
	}
	found, ok := r.index[key]
	return found, ok
}

// Owing names the clients, except one, that owe caps of in.
func (r *Revokes) Owing(in *cache.Inode, except uint64) []waits.Blocker {
	var first []*caps.Record
	owing := 0
	for group := range in.Caps.Groups() {
		if group[0].Revoking() {
			owing += len(group)
			first = append(first, group[:min(len(group), waits.MaxNamed+1)]...)
		}
	}
	if own := in.Caps.Get(except); own != nil && own.Revoking() {
		owing--
		first = slices.DeleteFunc(first, func(rec *caps.Record) bool { return rec == own })
	}
	slices.SortFunc(first, func(a, b *caps.Record) int { return cmp.Compare(a.Client, b.Client) })
	return waits.Name(owing, "clients", func(i int) waits.Blocker { return r.Blocker(first[i].Client, in, nil) })
}

// Describe says what a revoke waits for, since when and until when.
func (r *Revokes) Describe(stage Stage, v Revoke) waits.Blocker {
	due, outcome, what := v.Since+r.deadlineNs(), "evicted", ""
	if stage == Overdue {
		due, outcome = r.Sessions.ForgetsAt(v.Session), "taken back"
	}
	b := waits.Blocker{Kind: "client", SinceMs: (r.Env.Now - v.Since) / 1e6, DeadlineMs: max(1, (due-r.Env.Now)/1e6)}
	if v.Cap != nil {
		b.Ino = wire.Ino(v.Cap.Ino).String()
		what = fmt.Sprintf("%v of ino %s", v.Cap.Owed(), b.Ino)
	} else {
		what = fmt.Sprintf("the lease of %v", v.Lease.Dentry())
	}
	what += fmt.Sprintf(": %v %d ms ago, renewed %d ms ago, %s in %d ms",
		stage, b.SinceMs, (r.Env.Now-v.Session.LastRenew)/1e6, outcome, b.DeadlineMs)
	if flush, blocked := r.blocked[v.Cap]; blocked {
		what += fmt.Sprintf("; it says that its flush waits for pg %v", flush.pg)
	}
	if blocked := v.Session.Blocked(); blocked.At >= v.Since && blocked.OSD != wire.NoOSD {
		what += fmt.Sprintf("; osd.%d does not answer it", blocked.OSD)
	}
	return r.onClient(b, v.Session, what)
}

func (r *Revokes) onClient(b waits.Blocker, s *sessions.Session, what string) waits.Blocker {
	b.Client, b.Host, b.PID = s.Name(), s.Mount(), s.PID()
	switch who := fmt.Sprintf("%s (pid %d)", b.Host, b.PID); s.State() {
	case sessions.Evicting:
		b.Kind = "monitors"
		b.Text = fmt.Sprintf("the monitors to fence %s, which is being evicted: %s", who, s.EvictReason())
	case sessions.Dead:
		b.DeadlineMs = max(1, (r.Sessions.ForgetsAt(s)-r.Env.Now)/1e6)
		b.Text = fmt.Sprintf("what %s cached, which was evicted, to be forgotten by its kernel in %d ms", who, b.DeadlineMs)
	default:
		b.Text = who + " to give back " + what
	}
	return b
}
