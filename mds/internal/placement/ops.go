package placement

import (
	"cmp"
	"strconv"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/migrate"
	"github.com/capstan-fs/capstan/mds/internal/replica"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// PinXattr is the export pin: a rank, or -1 for that of the parent.
const PinXattr = "ceph.dir.pin"

// ShowPin returns its value.
func ShowPin(in *cache.Inode) string { return strconv.Itoa(int(pinOf(in))) }

// ShowEphemeralPin returns the same function for DistributedXattr or RandomXattr.
func ShowEphemeralPin(name string) func(*cache.Inode) string {
	return func(in *cache.Inode) string { return cmp.Or(string(replica.LocalDir(in).Xattr(name)), "0") }
}

// SetPin is the operation that sets PinXattr and exports the directory.
type SetPin struct {
	*Placer
	Exporter *migrate.Migrator
}

func parsePin(q *request.Request) (rank wire.Rank, valid bool) {
	if q.Op == wire.OpRmxattr {
		return wire.NoRank, true
	}
	n, err := strconv.ParseInt(string(q.Xval), 10, 32)
	return wire.Rank(n), err == nil && n >= -1 && n < wire.MaxRanks
}

func (p SetPin) Plan(q *request.Request) (e errno.Code) {
	to, valid := parsePin(q)
	imported, patient := p.Subtrees.Get(q.Ino), migrate.Options{Patient: true}
	q.Disown()
	switch q.In, e = q.Inode(q.Ino); {
	case e != errno.OK:
		return e
	case !q.In.IsDir():
		return errno.ENOTDIR
	case q.In.IsStray():
		return errno.ENOENT
	case !valid || q.Ino == wire.RootIno:
		return errno.EINVAL
	case to == p.Env.Rank || to < 0 && imported == nil:
		p.Exporter.Cancel(q) // it was returning to its dentry, which has come here meanwhile
		p.lockPolicy(q)
		return errno.OK
	case p.Log.Full():
		return errno.ENOSPC
	case imported != nil: // it returns first, and the client repeats the request there
		return p.Exporter.Plan(q, imported.Rank, 0, patient)
	}
	return p.Exporter.Plan(q, to, int32(to)+1, patient)
}

func (p SetPin) Apply(q *request.Request) errno.Code {
	in, importer, returning := q.In, p.Exporter.Target(q), p.Subtrees.Get(q.Ino) != nil
	q.DependOn(&in.Stamp)
	if importer == wire.NoRank {
		to, _ := parsePin(q)
		if to < 0 && in.Primary() != nil {
			p.Renamed(in.Primary()) // ephemeral pins apply again
		}
		if pinOf(in) != to {
			in.Rec.SetExportPin(int32(to) + 1)
			p.notePin(in)
			p.commit(q)
		}
		return q.ReplyInode(in)
	}
	if e := p.Exporter.Apply(q); e != errno.OK {
		return e
	} else if returning {
		q.Remote.Rank = importer
		return errno.Redirected
	}
	return q.ReplySafe(&wire.Reply{}) // a change of authority cannot be replayed
}

func (p *Placer) lockPolicy(q *request.Request) {
	q.Locks.X(p.Ancestors.Lock(q.In))
	q.Locks.X(&q.In.Lock[cache.LockXattr])
}

func (p *Placer) commit(q *request.Request) {
	ent := p.Updates.Begin()
	ent.AddInode(q.In)
	q.Commit(ent, q.In.Ino())
}

// SetEphemeralPin is the operation that sets DistributedXattr or RandomXattr.
type SetEphemeralPin struct {
	*Placer
	Reply func(*request.Request) errno.Code // once the ranks with fragments have the change
}

// parseFraction returns the value to store; "" for none.
func parseFraction(q *request.Request) (string, errno.Code) {
	switch x, err := strconv.ParseFloat(string(q.Xval), 64); {
	case q.Op == wire.OpRmxattr, err == nil && x == 0:
		return "", errno.OK
	case err != nil, q.Xname == DistributedXattr && x > 0 && x < 1:
		return "", errno.EINVAL
	case x > 0 && x <= 1:
		return strconv.FormatFloat(x, 'g', -1, 64), errno.OK
	}
	return "", errno.EDOM
}

func (p SetEphemeralPin) Plan(q *request.Request) (e errno.Code) {
	_, invalid := parseFraction(q)
	switch q.In, e = q.Inode(q.Ino); {
	case e != errno.OK:
		return e
	case !q.In.IsDir():
		return errno.ENOTDIR
	case invalid != errno.OK:
		return invalid
	case p.Log.Full():
		return errno.ENOSPC
	}
	p.lockPolicy(q)
	return q.FetchHeader(q.In)
}

func (p SetEphemeralPin) Apply(q *request.Request) errno.Code {
	q.DependOn(&q.In.Stamp)
	if value, _ := parseFraction(q); !setXattr(q.In, q.Xname, value) {
		return q.ReplyInode(q.In)
	}
	p.commit(q)
	p.NoteXattrs(q.In)
	if q.Xname == DistributedXattr {
		p.ScanAt(q.In.Ino(), p.Env.Now) // without the pin, the children return
	}
	return p.Reply(q)
}
