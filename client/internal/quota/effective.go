package quota

import (
	"slices"
	"syscall"

	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/internal/base/dirquota"
	"github.com/capstan-fs/capstan/internal/base/userxattr"
	"github.com/capstan-fs/capstan/wire"
)

// Effective lists the quotas that the caller's writes at in count against, innermost first. They may have
// been set above the root of the mount, or on directories that the caller cannot read.
func (q *Quotas) Effective(o *op.Op, in *inode.Inode) ([]userxattr.Limit, error) {
	if err := q.refreshOwners(o, in); err != nil {
		return nil, err
	}
	owners := chargedOwners(o, in)
	realms, err := q.of(o, in, scope{counted: true})
	if err != nil {
		return nil, err
	}
	list := []userxattr.Limit{}
	for _, r := range realms {
		m, err := q.ask(o, r, wire.QuotaRequest{Usage: true, Report: &wire.OwnerQuery{Only: owners}})
		if noQuota(err) {
			continue
		} else if err != nil {
			return nil, err
		}
		limits := limitsIn(m)
		if len(limits) == 0 {
			continue
		}
		dir, err := q.summaryOf(o, r.ino)
		if err != nil {
			return nil, err
		}
		for _, limit := range limits {
			limit.Path = dir.Path
			if limit.Kind == userxattr.OfDirectory && !dir.Soft.IsZero() {
				limit.Bytes, limit.Files = dir.Amounts()
			}
			list = append(list, limit)
		}
	}
	return list, nil
}

// chargedOwners returns those of the caller's new files, and the group of in if the caller is a member.
func chargedOwners(o *op.Op, in *inode.Inode) []wire.Owner {
	group := in.Attr.GID
	inherited := in.IsDir() && in.Attr.Mode&syscall.S_ISGID != 0
	if inherited {
		return []wire.Owner{wire.UserOwner(o.UID), wire.GroupOwner(group)}
	}
	owners := []wire.Owner{wire.UserOwner(o.UID), wire.GroupOwner(o.GID)}
	if group != o.GID && slices.Contains(o.Creds().Groups, group) {
		owners = append(owners, wire.GroupOwner(group))
	}
	return owners
}

func limitsIn(m *wire.QuotaReply) (list []userxattr.Limit) {
	if !m.Limit.IsZero() {
		list = append(list, userxattr.Limit{Kind: userxattr.OfDirectory,
			Bytes: userxattr.Amount{Used: m.Used.Bytes, Limit: m.Limit.Bytes},
			Files: userxattr.Amount{Used: m.Used.Files, Limit: m.Limit.Files}})
	}
	if m.Report == nil || m.Report.TooMany {
		return list
	}
	for _, row := range m.Report.Rows {
		if row.Hard.IsZero() && row.Soft.IsZero() {
			continue
		}
		limit := userxattr.Limit{Kind: userxattr.OfUser, ID: row.Owner.ID(),
			Bytes: userxattr.AmountOf(row.Used.Bytes, row.Hard.Bytes, row.Soft.Bytes, row.OverSince.Bytes, m.Report.GraceSec),
			Files: userxattr.AmountOf(row.Used.Files, row.Hard.Files, row.Soft.Files, row.OverSince.Files, m.Report.GraceSec)}
		if row.Owner.Kind() == wire.OwnerGroup {
			limit.Kind = userxattr.OfGroup
		}
		list = append(list, limit)
	}
	return list
}

// summaryOf returns zeros for a directory that the key does not reach.
func (q *Quotas) summaryOf(o *op.Op, dir wire.Ino) (none dirquota.Summary, _ error) {
	m, err := q.Requests.Ask(o, &wire.Request{Op: wire.OpGetvxattr, Ino: dir, Xname: wire.QuotaDirXattr})
	if noQuota(err) || err == syscall.ENODATA {
		return none, nil
	} else if err != nil {
		return none, err
	}
	return dirquota.Parse(string(m.Value))
}
