package record

import (
	"github.com/capstan-fs/capstan/internal/base/owners"
	"github.com/capstan-fs/capstan/wire"
)

// AccountingXattr is the hidden xattr of a directory whose tree is counted by owner. Package quota
// defines its value.
const AccountingXattr = HiddenXattrs + "owners"

// HasAccounting reports whether the inode is such a directory.
func (v *Inode) HasAccounting() bool {
	_, has := v.Xattr(AccountingXattr)
	return has
}

// IsRealm reports whether clients must ask this directory about quotas.
func (v *Inode) IsRealm() bool { return !v.Limits().IsZero() || v.HasAccounting() }

// Share returns what the inode itself adds to a table of owners.
func (v *Inode) Share() owners.Table {
	u := owners.Usage{Files: 1}
	if v.Mode&ModeType != ModeDir {
		u.Bytes = int64(v.Size)
	}
	u.Bytes += int64(v.KeptBytes())
	if v.extra != nil {
		u.Bytes += int64(v.extra.XattrBytes)
	}
	share := owners.Of(v.UID, v.GID, u)
	if v.Limits() != (wire.QuotaAmount{}) {
		share = share.Plus(owners.QuotaDir(uint64(v.Ino)))
	}
	return share
}

// ChargesOwners reports whether the Charge of a hard-linked file includes its Share.
func (v *Inode) ChargesOwners() bool { return v.extra != nil && v.extra.ChargesOwners }

// ChargeOwners makes it so.
func (v *Inode) ChargeOwners() { v.ensureExtra().ChargesOwners = true }

// Inodes counts the files and directories.
func (n *Rstat) Inodes() uint64 { return n.RFiles + n.RSubdirs }

// AllOwnersCounted reports whether the table covers them all.
func (n *Rstat) AllOwnersCounted() bool {
	return uint64(n.Owners.Get(owners.Everyone).Files) == n.Inodes()
}
