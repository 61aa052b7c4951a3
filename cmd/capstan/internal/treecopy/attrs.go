package treecopy

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/app/purgelog"
)

const (
	accessACL  = "system.posix_acl_access"
	defaultACL = "system.posix_acl_default"
)

// attributes are what an inode has besides its content.
type attributes struct {
	*node
	xattrs map[string]string
	flags  uint32
}

func (r *run) wanted(src *node) (attributes, error) {
	xattrs, err := r.xattrsOf(src)
	flags, flagsErr := r.flagsOf(src)
	return attributes{src, xattrs, flags}, inSource(errors.Join(err, flagsErr))
}

func (r *run) xattrsOf(n *node) (map[string]string, error) {
	names, err := n.ListXattrs()
	if len(names) == 0 {
		return nil, err
	}
	xattrs := map[string]string{}
	for _, name := range names {
		// Older CephFS clients list their virtual ones, and a purge's notice and an origin hold only for their directory.
		if r.skips(name) || name == originXattr || strings.HasPrefix(name, "ceph.") || strings.HasPrefix(name, purgelog.NoticePrefix) {
			continue
		}
		if value, found, err := n.GetXattr(name); err != nil {
			return nil, err
		} else if found {
			xattrs[name] = value
		}
	}
	return xattrs, nil
}

// changedXattrs returns the names to set or remove, beginning with those that free most room. ACLs come
// last, because they can take away the permission to write the others. Labels that only the destination
// has, such as SELinux's, stay.
func changedXattrs(want, have map[string]string) (names []string) {
	for _, name := range slices.Sorted(maps.Keys(want)) {
		if value, found := have[name]; !found || value != want[name] {
			names = append(names, name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(have)) {
		label := strings.HasPrefix(name, "security.") && name != "security.capability" ||
			strings.HasPrefix(name, "system.") && name != accessACL && name != defaultACL
		if _, found := want[name]; !found && !label {
			names = append(names, name)
		}
	}
	size := func(xattrs map[string]string, name string) int {
		if value, found := xattrs[name]; found {
			return len(name) + len(value)
		}
		return 0
	}
	slices.SortStableFunc(names, func(a, b string) int {
		return cmp.Compare(size(want, a)-size(have, a), size(want, b)-size(have, b))
	})
	if i := slices.Index(names, accessACL); i >= 0 {
		names = append(slices.Delete(names, i, i+1), accessACL)
	}
	return names
}

// apply gives dst the attributes in which it differs, and goes on after an error. The owner comes
// first, since a chown clears the set-id bits and capabilities. isNew asks for the times in any case,
// and noXattrs saves the call that lists those of dst.
func (c *copier) apply(d *dir, want attributes, dst *node, isNew, noXattrs bool) error {
	return c.despiteQuota(d, "", func() error { return c.applyOnce(want, dst, isNew, noXattrs) })
}

func (c *copier) applyOnce(want attributes, dst *node, isNew, noXattrs bool) error {
	chowned := dst.Uid != want.Uid || dst.Gid != want.Gid
	var ownerErr, modeErr, timesErr error
	if chowned {
		ownerErr = c.applyOwner(want, dst)
	}
	changed, aclFailed, xattrErr := c.applyXattrs(want, dst, noXattrs)
	perm := want.permFor(dst)
	if aclFailed {
		perm &^= unix.S_IRWXG // these bits were the ACL's mask, and would now be the group's rights
	}
	setID := perm&(unix.S_ISUID|unix.S_ISGID) != 0
	if dst.Kind() != unix.S_IFLNK && (dst.Perm() != perm || changed || chowned && setID) {
		modeErr = dst.Chmod(perm)
	}
	if isNew || !sameTime(want.Mtim, dst.Mtim) {
		timesErr = dst.SetTimes(want.Atim, want.Mtim)
	}
	return errors.Join(ownerErr, xattrErr, modeErr, timesErr)
}

// applyOwner keeps what it may for a caller who is not root, as cp and rsync do.
func (c *copier) applyOwner(want attributes, dst *node) error {
	err := dst.Chown(want.Uid, want.Gid)
	if c.uid == 0 || !errors.Is(err, unix.EPERM) {
		return err
	}
	c.ownersNotKept.Add(1)
	if dst.Uid != want.Uid && dst.Gid != want.Gid {
		if err := dst.Chown(dst.Uid, want.Gid); !errors.Is(err, unix.EPERM) {
			return err
		}
	}
	return nil
}

// permFor drops a set-id bit that would give a program the rights of another owner than in the source.
func (a attributes) permFor(dst *node) uint32 {
	perm := a.Perm()
	if a.Kind() != unix.S_IFDIR && dst.Uid != a.Uid {
		perm &^= unix.S_ISUID
	}
	if a.Kind() != unix.S_IFDIR && dst.Gid != a.Gid {
		perm &^= unix.S_ISGID
	}
	return perm
}

// applyXattrs reports whether it may have changed the mode, and whether an access ACL is not as wanted.
func (c *copier) applyXattrs(want attributes, dst *node, noXattrs bool) (changedMode, aclFailed bool, err error) {
	var have map[string]string
	_, wantsACL := want.xattrs[accessACL]
	if !noXattrs {
		if have, err = c.xattrsOf(dst); err != nil {
			return false, wantsACL, err
		}
	}
	for _, name := range changedXattrs(want.xattrs, have) {
		if c.uid != 0 && strings.HasPrefix(name, "user.") && dst.Perm()&unix.S_IWUSR == 0 {
			err = errors.Join(err, dst.Chmod(dst.Perm()|unix.S_IWUSR))
		}
		var failed error
		if value, found := want.xattrs[name]; found {
			failed = dst.SetXattr(name, value)
		} else {
			failed = dst.RemoveXattr(name)
		}
		err = errors.Join(err, failed)
		if name == accessACL {
			changedMode, aclFailed = true, failed != nil
		}
	}
	return changedMode, aclFailed, err
}

// sameTime allows for a destination that keeps only 100 ns, microseconds or seconds.
func sameTime(src, dst unix.Timespec) bool {
	return src.Sec == dst.Sec && slices.ContainsFunc([]int64{1, 100, 1e3, 1e9}, func(unit int64) bool {
		return dst.Nsec == src.Nsec-src.Nsec%unit
	})
}
