package fuse

import (
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// helperFlags are the mount flags that fusermount3 must be asked for. It always sets nosuid and nodev.
var helperFlags = []struct {
	flag uintptr
	name string
}{
	{unix.MS_RDONLY, "ro"}, {unix.MS_NOEXEC, "noexec"}, {unix.MS_NOATIME, "noatime"},
	{unix.MS_NODIRATIME, "nodiratime"}, {unix.MS_STRICTATIME, "strictatime"}, {unix.MS_LAZYTIME, "lazytime"},
	{unix.MS_SYNCHRONOUS, "sync"}, {unix.MS_DIRSYNC, "dirsync"}, {unix.MS_NOSYMFOLLOW, "nosymfollow"},
}

// IgnoredOptions explains, for each option of a valid list that has no effect on this host, why not.
func IgnoredOptions(list string) (notes []string) {
	o, err := parseOptions([]string{list})
	if err != nil {
		return nil
	}
	if len(o.labels) > 0 && o.labelOptions() == "" {
		notes = append(notes, "the SELinux contexts are ignored: SELinux is not active")
	}
	if o.innerRoot && !canCloneMounts() {
		notes = append(notes, "cache_root_acl is ignored: it needs root and Linux 5.2")
	}
	if both := uintptr(unix.MS_NOSUID | unix.MS_NODEV); os.Geteuid() != 0 && o.flags&both != both {
		notes = append(notes, "suid and dev are ignored: they need root")
	}
	return notes
}

// FixedOptions returns the options of a list that only a new mount can apply.
func FixedOptions(list string) (fixed []string) {
	for _, option := range SplitOptions(list) {
		switch key, _, _ := strings.Cut(option, "="); key {
		case "name_cache", "no_name_cache", "no_thread_boost", "lazyio", "cache_root_acl", "no_cache_root_acl", "no_rw_cache", "fsname", "dirsync", "idmap", "noidmap", "batch", "ino32", "one_pass":
			fixed = append(fixed, option)
		}
	}
	return fixed
}
