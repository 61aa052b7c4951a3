// Package audit records who deletes, truncates, renames and changes permissions in audited trees.
//
// A record is part of its change's journal entry (recorder.go), and is then copied to the log's objects
// (log.go). Until that has happened, every segment head repeats it. So a durable change has its record,
// and yet neither a request nor the journal's expiry ever waits for the log.
package audit

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/auditlog"
	"github.com/capstan-fs/capstan/internal/base/xattr"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/replica"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/update"
	"github.com/capstan-fs/capstan/wire"
)

const (
	maxHostBytes = 256
	// maxLinks is how many links of a file are searched for one in an audited tree.
	maxLinks = 16
)

// Recorder decides which entries get a record.
type Recorder struct {
	*Log
	p         *request.Pipeline
	ancestors *replica.Ancestors
}

// NewRecorder returns one that adds to log.
func NewRecorder(log *Log, p *request.Pipeline, ancestors *replica.Ancestors) *Recorder {
	return &Recorder{Log: log, p: p, ancestors: ancestors}
}

// Covers tells whether the entries of a directory are audited. It waits for no other rank.
func (a *Recorder) Covers(dir *cache.Inode) wire.Audited {
	if dir == nil || dir.IsStub() {
		return wire.AuditedPerhaps
	}
	switch value, unknown := a.ancestors.Nearest(dir, auditlog.Xattr); {
	case value != nil:
		return wire.AuditedYes
	case unknown != 0:
		return wire.AuditedPerhaps
	}
	return wire.AuditedNo
}

func isRoot(in *cache.Inode) bool {
	_, marked := in.Rec.Xattr(auditlog.Xattr)
	return marked
}

// Note adds a record to a journal entry that is about to be submitted, if it needs one.
func (a *Recorder) Note(e *update.Entry) {
	m := e.Request
	if m == nil || e.Session == 0 {
		return
	}
	r := auditlog.Record{Action: actionOf(m), Time: a.p.Env.Wall, UID: m.UID, PID: m.PID}
	audited := wire.AuditedNo
	switch {
	case r.Action == "":
	case r.Action == auditlog.Truncate && !e.Shortens:
	case e.Edited != nil:
		audited = a.describeEdit(&r, e.Edited)
	case len(e.Events) > 0:
		audited = a.describeNames(&r, e)
	}
	if audited != wire.AuditedNo {
		e.Parts = append(e.Parts, a.addFor(m, e.Session, r, audited))
	}
}

// BeforeDeleting records that a client deletes a snapshot, and calls next once that is durable. The table of
// snapshots is not in the journal, so after a failover the record may stand without its deletion, or twice.
func (a *Recorder) BeforeDeleting(q *request.Request, row *wire.Snapshot, next func()) {
	root := a.p.Cache.Inode(row.Root)
	audited := a.Covers(root)
	if audited == wire.AuditedNo {
		next()
		return
	}
	r := auditlog.Record{Action: auditlog.DeleteSnapshot, Detail: row.Name, Time: a.p.Env.Wall, UID: q.UID, PID: q.PID,
		Ino: row.Root, At: auditlog.Place{Path: row.Path}}
	if root != nil && !root.IsStub() {
		r.At.Path = a.ancestors.Path(root)
	}
	e := a.p.Updates.BeginUnstamped()
	e.Parts = append(e.Parts, a.addFor(q.Request, q.Session.ID(), r, audited))
	a.journal.WhenDurable(a.p.Updates.Submit(e), next)
}

// addFor completes the record of a request, and returns its row for the journal.
func (a *Recorder) addFor(m *wire.Request, session uint64, r auditlog.Record, audited wire.Audited) record.Transaction {
	r.Uncertain = audited == wire.AuditedPerhaps
	r.Job = m.Job[:min(len(m.Job), wire.MaxJobBytes)]
	if s := a.p.Sessions.Get(session); s != nil {
		host := s.Mount()
		r.Host = host[:min(len(host), maxHostBytes)]
		if s.Key != nil {
			r.Key = s.Key.Name
		}
	}
	return a.add(r)
}

func actionOf(m *wire.Request) string {
	setsXattr := m.Op == wire.OpSetxattr || m.Op == wire.OpRmxattr
	switch {
	case m.Op == wire.OpUnlink, m.Op == wire.OpRmdir:
		return auditlog.Delete
	case m.Op == wire.OpRename && m.RenameFlags&wire.RenameExchange != 0:
		return auditlog.Exchange
	case m.Op == wire.OpRename:
		return auditlog.Rename
	case m.Op == wire.OpSetattr && m.Set&(wire.SetUID|wire.SetGID) != 0:
		return auditlog.Chown
	case m.Op == wire.OpSetattr && m.Set&wire.SetMode != 0:
		return auditlog.Chmod
	case m.Op == wire.OpSetattr && m.Set&wire.SetSize != 0:
		return auditlog.Truncate
	case setsXattr && m.InodeFlags != nil:
		return auditlog.SetFlags
	case setsXattr && xattr.IsACL(m.Xname):
		return auditlog.SetACL
	case setsXattr && m.Xname == auditlog.Xattr:
		return auditlog.Switch
	}
	return ""
}

func (a *Recorder) describeNames(r *auditlog.Record, e *update.Entry) wire.Audited {
	source := e.Events[0]
	var target *cache.Dentry
	audited := e.RemoteAudited
	for _, event := range e.Events {
		if event.Inode != nil && isRoot(event.Inode) {
			audited = wire.AuditedYes
		}
		if dn := event.Dentry; dn != nil {
			audited = max(audited, a.Covers(dn.Parent()))
			if dn != source.Dentry {
				target = dn
			}
		}
	}
	if audited == wire.AuditedNo {
		return audited
	}
	r.Ino = e.Ino
	r.Victim = e.Replaced
	r.At = a.placeIn(source.Dentry.Parent(), source.Dentry.Name())
	if target != nil {
		r.To = a.placeIn(target.Parent(), target.Name())
	} else if m := e.Request; m.Op == wire.OpRename {
		r.To = auditlog.Place{Dir: m.NewDir, Path: join(e.RemoteDir, m.NewName)}
	}
	return audited
}

func (a *Recorder) describeEdit(r *auditlog.Record, in *cache.Inode) (audited wire.Audited) {
	var link record.Backpointer
	switch {
	case r.Action == auditlog.Switch:
		audited = wire.AuditedYes
	case in.IsStray():
	case in.IsDir():
		audited = a.Covers(in)
	case !in.InLinksDir():
		link = record.Backpointer{Dir: in.Parent().Ino(), Name: in.Primary().Name()}
		audited = a.Covers(in.Parent())
	default:
		link, audited = a.auditedLink(in)
	}
	if audited == wire.AuditedNo {
		return audited
	}
	r.Ino = in.Ino()
	r.Detail = detail(r.Action, in)
	if in.IsDir() {
		r.At.Path = a.ancestors.Path(in)
	} else if dir := a.p.Cache.Inode(link.Dir); dir != nil {
		r.At = a.placeIn(dir, link.Name)
	} else {
		r.At = auditlog.Place{Dir: link.Dir, Path: join("/…", link.Name)}
	}
	return audited
}

// auditedLink returns the link of a file that is most likely to be audited.
func (a *Recorder) auditedLink(in *cache.Inode) (best record.Backpointer, audited wire.Audited) {
	searched := 0
	for link := range in.Rec.AllBacks() {
		if searched++; searched > maxLinks {
			return cmp.Or(best, link), max(audited, wire.AuditedPerhaps)
		}
		if covered := a.Covers(a.p.Cache.Inode(link.Dir)); covered > audited {
			best, audited = link, covered
		}
	}
	return best, audited
}

func detail(action string, in *cache.Inode) string {
	switch v := &in.Rec; {
	case action == auditlog.Switch && isRoot(in):
		return "on"
	case action == auditlog.Switch:
		return "off"
	case action == auditlog.Truncate:
		return fmt.Sprint(v.Size)
	case action == auditlog.Chown:
		return fmt.Sprintf("%d:%d", v.UID, v.GID)
	case action == auditlog.SetFlags:
		return fmt.Sprintf("%#x", uint32(v.Flags()))
	default:
		return fmt.Sprintf("%04o", v.Mode&record.ModePerm)
	}
}

func (a *Recorder) placeIn(dir *cache.Inode, name string) auditlog.Place {
	return auditlog.Place{Dir: a.p.Subtrees.KnownIno(dir), Path: join(a.ancestors.Path(dir), name)}
}

func join(dir, name string) string { return strings.TrimSuffix(dir, "/") + "/" + name }
