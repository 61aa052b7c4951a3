package quota

import (
	"cmp"
	"errors"
	"slices"
	"syscall"

	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/wire"
)

// scope selects among the quotas above an inode. The zero value selects those of directories.
type scope struct {
	user, group wire.Owner // also theirs
	ownersOnly  bool
	counted     bool // also the roots of counted trees that have no quota of their own
}

// scopeOf selects the quotas that in counts towards.
func scopeOf(in *inode.Inode) scope {
	return scope{user: wire.UserOwner(in.Attr.UID), group: wire.GroupOwner(in.Attr.GID)}
}

// scopeOfNew is scopeOf for what r creates in dir. A further link is no further file of its owner.
func scopeOfNew(o *op.Op, dir *inode.Inode, r *wire.Request) scope {
	switch {
	case r.Op == wire.OpLink:
		return scope{}
	case dir.Attr.Mode&syscall.S_ISGID != 0:
		return scope{user: wire.UserOwner(o.UID), group: wire.GroupOwner(dir.Attr.GID)}
	}
	return scope{user: wire.UserOwner(o.UID), group: wire.GroupOwner(o.GID)}
}

func (s scope) includes(dir *realm) bool {
	return !s.ownersOnly && !dir.limit.IsZero() || s.counted && dir.policy.Counted
}

// ownersIn lists those who may have limits in dir, with zeros for the others.
func (s scope) ownersIn(dir *realm) (list [2]wire.Owner) {
	if dir.policy.Users {
		list[0] = s.user
	}
	if dir.policy.Groups {
		list[1] = s.group
	}
	return list
}

// countedTrees returns the roots of those that in lies in, innermost first.
func (q *Quotas) countedTrees(o *op.Op, in *inode.Inode) ([]*realm, error) {
	return q.of(o, in, scope{ownersOnly: true, counted: true})
}

// refreshOwners makes the mode and the owners of in current, if limits may depend on them.
func (q *Quotas) refreshOwners(o *op.Op, in *inode.Inode) error {
	if in.Knows(wire.MaskAuth) {
		return nil
	}
	trees, err := q.countedTrees(o, in)
	if !slices.ContainsFunc(trees, func(r *realm) bool { return r.policy.Users || r.policy.Groups }) {
		return err
	}
	return q.Requests.Refresh(o, in, wire.MaskAuth)
}

// Chown charges in to the owners that a setattr gives it.
func (q *Quotas) Chown(o *op.Op, ch *Charge, in *inode.Inode, r *wire.Request) error {
	if r.Set&(wire.SetUID|wire.SetGID) == 0 || q.unlimited(in) {
		return nil
	}
	if err := q.refreshOwners(o, in); err != nil {
		return err
	}
	heirs := scope{ownersOnly: true}
	if r.Set&wire.SetUID != 0 && r.Attr.UID != in.Attr.UID {
		heirs.user = wire.UserOwner(r.Attr.UID)
	}
	if r.Set&wire.SetGID != 0 && r.Attr.GID != in.Attr.GID {
		heirs.group = wire.GroupOwner(r.Attr.GID)
	}
	if limited, err := q.of(o, in, heirs); len(limited) == 0 {
		return err
	}
	xattrs, err := q.Requests.Xattrs(o, in)
	n := wire.QuotaAmount{Bytes: xattrBytes(xattrs...), Files: 1}
	if err == nil && !in.IsDir() {
		err = q.Requests.Refresh(o, in, wire.MaskFile)
		n.Bytes += in.Attr.Size
	}
	if err != nil {
		return err
	}
	return q.charge(o, ch, in, heirs, n)
}

// Report returns a page of the usage by owner in the innermost counted tree around in. It has only the
// caller's user and groups, unless all is set and the client's key reaches the whole tree.
func (q *Quotas) Report(o *op.Op, in *inode.Inode, after wire.Owner, all bool) ([]byte, error) {
	trees, err := q.countedTrees(o, in)
	if len(trees) == 0 {
		return nil, cmp.Or(err, error(syscall.ENODATA))
	}
	query := &wire.OwnerQuery{After: after}
	if !all {
		groups := o.Creds().Groups
		query.Only = []wire.Owner{wire.UserOwner(o.UID), wire.GroupOwner(o.GID)}
		for _, gid := range groups[:min(len(groups), wire.MaxOwnerRows-2)] {
			query.Only = append(query.Only, wire.GroupOwner(gid))
		}
	}
	switch m, err := q.ask(o, trees[0], wire.QuotaRequest{Usage: after == 0, Report: query}); {
	case all && errors.Is(err, syscall.EACCES):
		return q.Report(o, in, after, false)
	case err != nil:
		return nil, err
	case m.Report == nil:
		return nil, syscall.ENODATA
	default:
		return wire.Append(nil, m.Report)
	}
}
