// Package perm repeats Linux's permission checks. The kernel checks a FUSE request against the
// inodes that it has cached; where another host may have changed them since, the client checks
// again. It also decides what the kernel leaves to the file system: which set-id bits survive.
package perm

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/wire"
)

// Creds are the credentials with which a thread uses files.
type Creds struct {
	UID, GID uint32
	Groups   []uint32
	Caps     uint64 // effective, in its own user namespace
	// Exact is false when only UID and GID are known. Root is then taken to have all
	// capabilities, and others to have none.
	Exact bool

	nested     bool      // its user namespace is not ours
	uids, gids []idRange // what that namespace maps
}

type idRange struct{ first, count uint32 }

// Assumed returns the credentials of a caller of whom only the ids are known.
func Assumed(uid, gid uint32) Creds {
	c := Creds{UID: uid, GID: gid}
	if uid == 0 {
		c.Caps = ^uint64(0)
	}
	return c
}

// OfThread reads the credentials of a thread that acts as uid and gid from /proc. They are
// Assumed if the thread is invisible, or acts with borrowed credentials as under overlayfs.
func OfThread(tid, uid, gid uint32) Creds {
	dir := fmt.Sprintf("/proc/%d/", tid)
	c := parseStatus(contents(dir + "status"))
	if !c.Exact || c.UID != uid || c.GID != gid {
		return Assumed(uid, gid)
	}
	if c.Caps != 0 {
		if uids := contents(dir + "uid_map"); uids != contents("/proc/self/uid_map") {
			c.nested, c.uids, c.gids = true, parseIDMap(uids), parseIDMap(contents(dir+"gid_map"))
		}
	}
	return c
}

// Unprivileged reports whether a thread is known to have no capability in effect. It does not read /proc.
func Unprivileged(tid uint32) bool {
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3, Pid: int32(tid)}
	var sets [2]unix.CapUserData
	return tid != 0 && unix.Capget(&header, &sets[0]) == nil && sets[0].Effective|sets[1].Effective == 0
}

// noID is the id of nobody, not even of the user nobody.
const noID = ^uint32(0)

// OnHost returns the credentials of a thread whose ids the kernel has not named. One that is invisible,
// or in another user namespace, has no ids and no capabilities.
func OnHost(tid uint32) Creds {
	if c, nested := OutsideNamespace(tid); c.Exact && !nested {
		return c
	}
	return Creds{UID: noID, GID: noID}
}

// OutsideNamespace returns the credentials that a thread has in the user namespace of this process. If it
// is nested in another, it has no capabilities here. They are not Exact if the thread is invisible.
func OutsideNamespace(tid uint32) (c Creds, nested bool) {
	dir := fmt.Sprintf("/proc/%d/", tid)
	c = parseStatus(contents(dir + "status"))
	nested = contents(dir+"uid_map") != contents("/proc/self/uid_map")
	if nested {
		c.Caps = 0
	}
	return c, nested
}

// HostIDs returns the ids with which a thread uses files, as this process sees them.
func HostIDs(tid uint32) (uid, gid uint32) {
	if info, err := pidfdCreds(tid); err == nil {
		return info.Fsuid, info.Fsgid
	}
	if c := parseStatus(contents(fmt.Sprintf("/proc/%d/status", tid))); c.Exact {
		return c.UID, c.GID
	}
	return noID, noID
}

// pidfdCreds needs Linux 6.13, and costs a tenth of a read of /proc.
func pidfdCreds(tid uint32) (info unix.PidfdInfo, err error) {
	const ofThread, withCreds = unix.O_EXCL, 1 << 1 // PIDFD_THREAD, PIDFD_INFO_CREDS
	fd, err := unix.PidfdOpen(int(tid), ofThread)
	if err != nil {
		return info, err
	}
	info.Mask = withCreds
	err = unix.IoctlPidfdInfo(fd, &info)
	if err == nil && info.Mask&withCreds == 0 { // the thread has ended
		err = unix.ESRCH
	}
	return info, errors.Join(err, unix.Close(fd))
}

// contents is empty for a file of /proc that is absent or hidden.
func contents(path string) string {
	b, err := os.ReadFile(path)
	if err != nil {
		return ""
	}
	return string(b)
}

func parseStatus(status string) Creds {
	fields := map[string]string{}
	for line := range strings.Lines(status) {
		key, value, _ := strings.Cut(line, ":")
		fields[key] = strings.TrimSpace(value)
	}
	const fsID = 3 // after the real, effective and saved ids
	uids, gids := numbers(fields["Uid"]), numbers(fields["Gid"])
	caps, err := strconv.ParseUint(fields["CapEff"], 16, 64)
	if err != nil || len(uids) <= fsID || len(gids) <= fsID {
		return Creds{}
	}
	return Creds{UID: uids[fsID], GID: gids[fsID], Groups: numbers(fields["Groups"]), Caps: caps, Exact: true}
}

func parseIDMap(text string) (ranges []idRange) {
	for line := range strings.Lines(text) {
		if n := numbers(line); len(n) == 3 {
			ranges = append(ranges, idRange{first: n[1], count: n[2]})
		}
	}
	return ranges
}

// numbers parses a list of decimal numbers; nil if it is none.
func numbers(text string) (list []uint32) {
	for _, word := range strings.Fields(text) {
		n, err := strconv.ParseUint(word, 10, 32)
		if err != nil {
			return nil
		}
		list = append(list, uint32(n))
	}
	return list
}

func mapped(ranges []idRange, id uint32) bool {
	return slices.ContainsFunc(ranges, func(r idRange) bool { return id >= r.first && id-r.first < r.count })
}

// Squashed returns the credentials under a key that squashes root. They lack id 0, and all capabilities but those
// in a user namespace that leaves root out.
func (c Creds) Squashed() Creds {
	groups := slices.DeleteFunc(slices.Clone(c.Groups), func(gid uint32) bool { return gid == 0 })
	squashed := Creds{UID: wire.SquashID(c.UID), GID: wire.SquashID(c.GID), Groups: groups, Exact: c.Exact}
	if c.nested && !mapped(c.uids, 0) {
		squashed.Caps, squashed.nested = c.Caps, true
		squashed.uids, squashed.gids = c.uids, withoutRoot(c.gids)
	}
	return squashed
}

func withoutRoot(ranges []idRange) []idRange {
	ranges = slices.Clone(ranges)
	for i, r := range ranges {
		if r.first == 0 && r.count > 0 {
			ranges[i] = idRange{first: 1, count: r.count - 1}
		}
	}
	return ranges
}

// Rootless reports whether a thread is in a nested user namespace, in which neither it nor anybody else can act
// on f as root or as a member of root's group.
func Rootless(tid uint32, f File) bool {
	dir := fmt.Sprintf("/proc/%d/", tid)
	c, nested := OutsideNamespace(tid)
	if !nested || !c.Exact || c.UID == 0 || mapped(parseIDMap(contents(dir+"uid_map")), 0) {
		return false
	}
	return !f.NamesGroup(0) || !c.InGroup(0) && !mapped(parseIDMap(contents(dir+"gid_map")), 0)
}

// RootlessOver reports whether a thread is Rootless, and the capabilities of its namespace would apply to f. Those
// of an ancestor count too, since a sandbox within a container uses the container's overlay.
func RootlessOver(tid uint32, f File) bool {
	const maxAncestors = 32
	for i := 0; i < maxAncestors && Rootless(tid, f); i++ {
		dir := fmt.Sprintf("/proc/%d/", tid)
		if mapped(parseIDMap(contents(dir+"uid_map")), f.UID) && mapped(parseIDMap(contents(dir+"gid_map")), f.GID) {
			return true
		}
		_, parent, _ := strings.Cut(contents(dir+"status"), "\nPPid:")
		if _, err := fmt.Sscan(parent, &tid); err != nil { // it has ended
			return false
		}
	}
	return false
}

// InGroup reports whether gid is the primary or a supplementary group.
func (c Creds) InGroup(gid uint32) bool { return c.GID == gid || slices.Contains(c.Groups, gid) }

// Capable reports whether the caller has a capability outside any nested user namespace.
func (c Creds) Capable(capability int) bool { return c.Caps&(1<<capability) != 0 && !c.nested }

// CapableOver reports whether the caller has a capability that applies to f.
func (c Creds) CapableOver(capability int, f File) bool {
	return c.Caps&(1<<capability) != 0 && (!c.nested || mapped(c.uids, f.UID) && mapped(c.gids, f.GID))
}

// Protection returns the sysctl fs.protected_NAME, or Linux's default of 0 if it is unreadable.
func Protection(name string) uint32 {
	if n := numbers(contents("/proc/sys/fs/protected_" + name)); len(n) == 1 {
		return n[0]
	}
	return 0
}
