package wire

import "fmt"

// TCountOwners is the message of docs/internals/quotas.md.
const TCountOwners Type = BasePeer + 0xe8

func init() { Register[CountOwners]() }

// The virtual xattrs of a directory whose tree is counted by owner.
const (
	QuotaXattrs          = "ceph.quota." // the prefix of all that only an administrator may set
	QuotaAccountingXattr = QuotaXattrs + "accounting"
	QuotaGraceXattr      = QuotaXattrs + "grace"
	QuotaLimitsXattr     = QuotaXattrs + "limits"  // takes OwnerQuotas, and cannot be read
	QuotaReportXattr     = QuotaXattrs + "report." // followed by OwnerQuery.After; an OwnerReport

	// QuotaDirXattr is followed by the inode number of any directory, or 0 for this one. It reads as
	// that directory's used bytes and files, its two limits, and its quoted path.
	QuotaDirXattr = QuotaXattrs + "dir."
)

// MaxOwnerRows limits the lists below, so that they fit the value of an xattr.
const MaxOwnerRows = 512

// Owner names a row of a table of usage: its id, and its kind in the two lowest bits.
type Owner uint64

// OwnerKind says what the id of an Owner is.
type OwnerKind uint8

// Kinds of owners.
const (
	OwnerSpecial  OwnerKind = iota
	OwnerUser               // a uid
	OwnerGroup              // a gid
	OwnerQuotaDir           // the inode number of a directory that has a quota
)

// The owners of the kind OwnerSpecial.
const (
	Everyone    Owner = 0
	DefaultUser Owner = 1 << 2 // its limits apply to users without their own, except root
)

// UserOwner returns the row of a user.
func UserOwner(uid uint32) Owner { return Owner(uid)<<2 | Owner(OwnerUser) }

// GroupOwner returns the row of a group.
func GroupOwner(gid uint32) Owner { return Owner(gid)<<2 | Owner(OwnerGroup) }

// QuotaDirOwner returns the row that marks a directory with a quota.
func QuotaDirOwner(dir Ino) Owner { return Owner(dir)<<2 | Owner(OwnerQuotaDir) }

// Kind returns its kind.
func (o Owner) Kind() OwnerKind { return OwnerKind(o & 3) }

// ID returns its uid, gid or inode number.
func (o Owner) ID() uint64 { return uint64(o >> 2) }

// IsUserOrGroup reports whether o can own files.
func (o Owner) IsUserOrGroup() bool {
	return (o.Kind() == OwnerUser || o.Kind() == OwnerGroup) && o.ID()>>32 == 0
}

func (o Owner) String() string {
	switch o {
	case Everyone:
		return "everyone"
	case DefaultUser:
		return "the default user"
	}
	return fmt.Sprint([...]string{"owner ", "user ", "group ", "directory "}[o.Kind()], o.ID())
}

// OwnerQuota is the limits of one owner and, in a report, its usage.
type OwnerQuota struct {
	_msgpack   struct{} `msgpack:",as_array"`
	Owner      Owner
	Own        bool // the limits were set for this owner, and are not those of DefaultUser
	Hard, Soft QuotaAmount
	OverSince  QuotaAmount // for each soft limit, the Unix time at which it was exceeded, or 0
	Used       QuotaAmount
}

// OwnerQuotas is a list of limits. Setting a row without Own removes the owner's limits.
type OwnerQuotas struct {
	_msgpack struct{} `msgpack:",as_array"`
	Rows     []OwnerQuota
}

// OwnerQuery asks for a page of the report of a counted tree.
type OwnerQuery struct {
	_msgpack struct{} `msgpack:",as_array"`
	After    Owner    // the Next of the previous page, or 0
	Only     []Owner  // if not empty, these are the only page
}

// OwnerReport answers OwnerQuery.
type OwnerReport struct {
	_msgpack struct{} `msgpack:",as_array"`
	Root     Ino
	Inodes   uint64 // in the tree
	Counted  uint64 // of those
	TooMany  bool   // counting has stopped, because there are too many owners
	Partial  bool   // it answers OwnerQuery.Only
	GraceSec uint64
	Rows     []OwnerQuota
	Next     Owner // 0 on the last page
}

// OwnerPolicy describes the root of a counted tree.
type OwnerPolicy struct {
	_msgpack      struct{} `msgpack:",as_array"`
	Counted       bool
	Users, Groups bool // some have limits
}

// CountOwners tells the rank of a directory, or of a hard-linked file, whether the directory above it
// counts owners. It is repeated until the statistics show its effect, and has no answer.
type CountOwners struct {
	_msgpack struct{} `msgpack:",as_array"`
	Ino      Ino
	On       bool
}

// WireType implements Message.
func (*CountOwners) WireType() Type { return TCountOwners }
