package issuer

import (
	"fmt"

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
	for stage, v := range r.Pending {
		if v.Session == s && (in == nil && dn == nil || v.Cap == of.Cap && v.Lease == of.Lease) {
			b = r.Describe(stage, v)
		}
	}
	return b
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
