package fuse

import (
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/base/units"
)

// options of a mount, out of the -o list.
type options struct {
	allowOther bool
	fsname     string
	flags      uintptr
	max        int
	names      names
	noBoost    bool // no_thread_boost
	noRWCache  bool // no_rw_cache
	lazyIO     bool // lazyio
	innerRoot  bool // cache_root_acl
	idmap      bool
	batch      bool
	inotify    bool
	ino32      bool
	onePass    bool     // one_pass
	labels     []string // SELinux contexts, as given
}

// names is whether the kernel may be told for how long to trust a name.
type names int

const (
	never      names = iota
	whenCalm         // where nobody else works
	wheneverOK       // whenever it is right, however often it must be taken back: for storms
)

var namesOf = map[string]names{"no_name_cache": never, "name_cache": whenCalm, "name_cache=always": wheneverOK}

// nameCache is whether a mount that does not say so has name_cache.
const nameCache = whenCalm

var valueOptions = []string{"name_cache", "fsname", "max_read", "context", "fscontext", "defcontext", "rootcontext"}

// CheckOptions says whether a list after -o can be mounted with.
func CheckOptions(list string) error {
	_, err := parseOptions([]string{list})
	return err
}

func parseOptions(list []string) (options, error) {
	o := options{fsname: "capstan", flags: unix.MS_NOSUID | unix.MS_NODEV, max: maxWrite, names: nameCache}
	if os.Geteuid() == 0 {
		o.flags = 0
	}
	for _, arg := range list {
		for _, s := range SplitOptions(arg) {
			key, val, hasValue := strings.Cut(s, "=")
			if hasValue && !slices.Contains(valueOptions, key) && CheckOptions(key) == nil {
				return o, fmt.Errorf("mount option %q: %s takes no value", s, key)
			}
			switch key {
			case "rw":
				o.flags &^= unix.MS_RDONLY
			case "", "default_permissions", "defaults", "_netdev":
			case "name_cache", "no_name_cache":
				n, ok := namesOf[s]
				if !ok {
					return o, fmt.Errorf("mount option %q: want name_cache, name_cache=always or no_name_cache", s)
				}
				o.names = n
			case "no_thread_boost":
				o.noBoost = true
			case "lazyio":
				o.lazyIO = true
			case "batch":
				o.batch = true
			case "ino32":
				o.ino32 = true
			case "one_pass":
				o.onePass = true
			case "inotify":
				o.inotify = true
			case "cache_root_acl", "no_cache_root_acl":
				o.innerRoot = key == "cache_root_acl"
			case "idmap", "noidmap":
				o.idmap = key == "idmap"
			case "no_rw_cache":
				o.noRWCache = true
			case "ro":
				o.flags |= unix.MS_RDONLY
			case "allow_other":
				o.allowOther = true
			case "fsname":
				if o.fsname = strings.Trim(val, `"`); o.fsname == "" {
					return o, fmt.Errorf("mount option %q: want a name, in double quotes if it has commas", s)
				}
			case "max_read":
				n, err := units.Bytes(val)
				if err != nil || n < 4096 {
					return o, fmt.Errorf("mount option %q: want a number of bytes of at least 4096", s)
				}
				o.max = max(int(min(n, math.MaxInt32)), os.Getpagesize()) // the page cache reads whole pages
			case "nosuid":
				o.flags |= unix.MS_NOSUID
			case "suid":
				o.flags &^= unix.MS_NOSUID
			case "nodev":
				o.flags |= unix.MS_NODEV
			case "dev":
				o.flags &^= unix.MS_NODEV
			case "noexec":
				o.flags |= unix.MS_NOEXEC
			case "exec":
				o.flags &^= unix.MS_NOEXEC
			case "noatime":
				o.flags = o.flags&^atimeModes | unix.MS_NOATIME
			case "atime":
				o.flags &^= unix.MS_NOATIME
			case "diratime":
				o.flags &^= unix.MS_NODIRATIME
			case "nodiratime":
				o.flags |= unix.MS_NODIRATIME
			case "relatime":
				o.flags = o.flags&^atimeModes | unix.MS_RELATIME
			case "norelatime":
				o.flags &^= unix.MS_RELATIME
			case "strictatime":
				o.flags = o.flags&^atimeModes | unix.MS_STRICTATIME
			case "nostrictatime":
				o.flags &^= unix.MS_STRICTATIME
			case "lazytime":
				o.flags |= unix.MS_LAZYTIME
			case "nolazytime":
				o.flags &^= unix.MS_LAZYTIME
			case "context", "fscontext", "defcontext", "rootcontext":
				if strings.Trim(val, `"`) == "" || strings.Count(val, `"`)%2 != 0 {
					return o, fmt.Errorf("mount option %q: want an SELinux context, in double quotes if it has commas", s)
				}
				o.labels = append(o.labels, s)
			case "sync":
				o.flags |= unix.MS_SYNCHRONOUS
			case "async":
				o.flags &^= unix.MS_SYNCHRONOUS
			case "dirsync":
				o.flags |= unix.MS_DIRSYNC
			case "nosymfollow":
				o.flags |= unix.MS_NOSYMFOLLOW
			default:
				return o, fmt.Errorf("unknown mount option %q", s)
			}
		}
	}
	return o, nil
}

// mount attaches a new /dev/fuse descriptor to dir and returns it: by mount(2) as root, so
// that the descriptor is ours, by fusermount3 otherwise.
func mount(dir string, o options, over bool) (int, error) {
	st, err := os.Stat(dir)
	if err != nil {
		if errors.Is(err, syscall.ENOTCONN) {
			return -1, fmt.Errorf("mountpoint %s: a mount whose process is gone is still there; remove it with: umount -l %s", dir, printable.Word(dir))
		}
		return -1, fmt.Errorf("mountpoint: %w", err)
	}
	if !st.IsDir() {
		return -1, fmt.Errorf("mountpoint %s is not a directory", dir)
	}
	if !over && busy(dir) {
		return -1, fmt.Errorf("mountpoint %s is busy: something is mounted there already; unmount it first: umount %s", dir, printable.Word(dir))
	}
	fd, err := direct(dir, o)
	if err == nil {
		return fd, nil
	}
	bin, lookErr := exec.LookPath("fusermount3")
	if lookErr != nil {
		return -1, fmt.Errorf("cannot mount %s: mount(2): %w; and there is no fusermount3: run as root, or install the package fuse3", dir, err)
	}
	fd, err2 := helper(bin, dir, o)
	if err2 != nil {
		return -1, fmt.Errorf("cannot mount %s: mount(2): %w; %s: %w", dir, err, bin, err2)
	}
	return fd, nil
}

// busy reports whether dir is a mountpoint already.
func busy(dir string) bool {
	var a, b unix.Stat_t
	if unix.Lstat(dir, &a) != nil || unix.Lstat(dir+"/..", &b) != nil {
		return false
	}
	return a.Dev != b.Dev && a.Ino == 1 || isFuse(dir)
}

func isFuse(dir string) bool {
	var s, p unix.Statfs_t
	if unix.Statfs(dir, &s) != nil || unix.Statfs(dir+"/..", &p) != nil {
		return false
	}
	return s.Type == unix.FUSE_SUPER_MAGIC && s.Fsid != p.Fsid
}

func direct(dir string, o options) (int, error) {
	fd, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, fmt.Errorf("open /dev/fuse: %w", err)
	}
	data := fmt.Sprintf("fd=%d,rootmode=40000,user_id=%d,group_id=%d,default_permissions,max_read=%d", fd, os.Geteuid(), os.Getegid(), o.max)
	if o.allowOther {
		data += ",allow_other"
	}
	if err := unix.Mount(o.fsname, dir, "fuse.capstan", o.flags, data+o.labelOptions()); err != nil {
		unix.Close(fd)
		return -1, err
	}
	return fd, nil
}

// helper asks fusermount3, which passes the descriptor back over a socket.
func helper(bin, dir string, o options) (int, error) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return -1, err
	}
	remote := os.NewFile(uintptr(pair[1]), "fusermount")
	defer unix.Close(pair[0])
	defer remote.Close()
	fsname := strings.NewReplacer(`\`, `\\`, ",", `\,`).Replace(o.fsname)
	opts := fmt.Sprintf("fsname=%s,subtype=capstan,default_permissions,max_read=%d", fsname, o.max)
	if o.allowOther {
		opts += ",allow_other"
	}
	for _, f := range helperFlags { // fusermount3 refuses those that it does not know
		if o.flags&f.flag != 0 {
			opts += "," + f.name
		}
	}
	opts += o.labelOptions()
	cmd := exec.Command(bin, "-o", opts, "--", dir)
	cmd.Env = append(os.Environ(), "_FUSE_COMMFD=3")
	cmd.ExtraFiles = []*os.File{remote}
	if out, err := cmd.CombinedOutput(); err != nil {
		return -1, fmt.Errorf("%w: %s", err, strings.TrimSpace(string(out)))
	}
	oob := make([]byte, 64)
	_, n, _, _, err := unix.Recvmsg(pair[0], make([]byte, 8), oob, 0)
	if err != nil {
		return -1, err
	}
	msgs, err := unix.ParseSocketControlMessage(oob[:n])
	if err != nil || len(msgs) == 0 {
		return -1, errors.New("no descriptor came back")
	}
	fds, err := unix.ParseUnixRights(&msgs[0])
	if err != nil || len(fds) == 0 {
		return -1, errors.New("no descriptor came back")
	}
	unix.CloseOnExec(fds[0])
	return fds[0], nil
}

// unmount detaches dir; lazily when asked.
func unmount(dir string, lazy bool) error {
	fl := unix.UMOUNT_NOFOLLOW
	if lazy {
		fl |= unix.MNT_DETACH
	}
	err := unix.Unmount(dir, fl)
	if err == unix.EPERM {
		args := []string{"-u", "--", dir}
		if lazy {
			args = []string{"-u", "-z", "--", dir}
		}
		out, err2 := exec.Command("fusermount3", args...).CombinedOutput()
		if err2 != nil {
			return fmt.Errorf("unmount %s: %w; fusermount3: %s", dir, err, strings.TrimSpace(string(out)))
		}
		return nil
	}
	if err != nil {
		return fmt.Errorf("unmount %s: %w", dir, err)
	}
	return nil
}
