package integration

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
)

const podBase = 100000 // the host id of a pod's root

// inPod returns a command that runs as a user of a pod's user namespace.
func inPod(uid uint32, script string) *exec.Cmd {
	ids := []syscall.SysProcIDMap{{ContainerID: 0, HostID: podBase, Size: 65536}}
	cmd := exec.Command("sh", "-ec", script)
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWUSER, UidMappings: ids, GidMappings: ids,
		GidMappingsEnableSetgroups: true, Credential: &syscall.Credential{Uid: uid, Gid: uid}}
	return cmd
}

// mountIdmapped shows dir with a pod's ids, as a container runtime does.
func mountIdmapped(t *testing.T, dir string) (string, error) {
	pod := inPod(0, "exec sleep 600")
	must(t, pod.Start())
	defer func() {
		must(t, pod.Process.Kill())
		if pod.Wait() == nil {
			t.Error("the pod ended by itself")
		}
	}()
	ns, err := os.Open(fmt.Sprintf("/proc/%d/ns/user", pod.Process.Pid))
	must(t, err)
	tree, err := unix.OpenTree(unix.AT_FDCWD, dir, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	must(t, err)
	defer func() { must(t, errors.Join(unix.Close(tree), ns.Close())) }()
	if err := unix.MountSetattr(tree, "", unix.AT_EMPTY_PATH, &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_IDMAP, Userns_fd: uint64(ns.Fd())}); err != nil {
		return "", err
	}
	point := sparePoint(t)
	return point, unix.MoveMount(tree, "", unix.AT_FDCWD, point, unix.MOVE_MOUNT_F_EMPTY_PATH)
}

func TestIdmappedMountOfAVolume(t *testing.T) {
	c := harness.Up(t, harness.Args("--secure", "--osds", "1"))
	key := filepath.Join(c.Dir, "volume.conf")
	c.Must("volume", "create", "v", "--size", "1G", "--mode", "777")
	c.Must("volume", "key", "v", "--out", key)
	node, other := c.Mount("--conf", key, "-o", "allow_other,cache_root_acl"), c.Mount("--conf", key, "-o", "allow_other,noidmap")
	if _, err := mountIdmapped(t, other); !errors.Is(err, unix.EINVAL) {
		t.Errorf("idmapping a mount with noidmap: %v", err)
	}
	pod, err := mountIdmapped(t, node)
	if err != nil && !kernelOffersIdmap(t) {
		t.Skip("needs Linux 6.12:", err)
	}
	must(t, err)
	run := func(t *testing.T, uid uint32, allowed bool, script string) {
		t.Helper()
		cmd := inPod(uid, script)
		cmd.Dir = pod
		if out, err := cmd.CombinedOutput(); (err == nil) != allowed {
			t.Errorf("user %d: %s: %v, allowed: %v\n%s", uid, script, err, allowed, out)
		}
	}
	user := account{id: podBase + 5}

	t.Run("owners", func(t *testing.T) {
		makeOwned(t, other+"/unmapped", 70000, 70000, 0o600)
		run(t, 0, true, "mkdir -m 1777 tmp; touch tmp/roots given; chown 7:7 given; chmod 600 given; mkdir d; mv d tmp/")
		run(t, 5, true, "echo x >tmp/mine; chmod 4755 tmp/mine; touch -d 2001-01-01 tmp/mine; ln tmp/mine tmp/link; rm tmp/link; mkdir e; mv e tmp/")
		for _, script := range []string{"rm -f tmp/roots", "mv tmp/mine tmp/roots", "chmod 666 given", "cat given", "chown 0 tmp/mine", "rmdir tmp/d"} {
			run(t, 5, false, script)
		}
		for _, script := range []string{"cat unmapped", "chmod 666 unmapped", "setfattr -n ceph.quota.max_bytes -v 1M tmp"} {
			run(t, 0, false, script)
		}
		for name, want := range map[string][2]uint32{"/tmp/roots": {0, 0o644}, "/given": {7, 0o600}, "/tmp/mine": {5, 0o4755}} {
			if st := lstatOf(t, other+name); [2]uint32{st.Uid, st.Mode & 0o7777} != want || st.Gid != st.Uid {
				t.Errorf("%s has owner %d:%d and mode %o", name, st.Uid, st.Gid, st.Mode)
			}
		}
		run(t, 5, true, "echo y >>tmp/mine; test ! -u tmp/mine")
	})
	t.Run("owner changed elsewhere", func(t *testing.T) {
		for _, takeover := range []bool{false, true} {
			makeOwned(t, other+"/f", 5, 5, 0o644)
			held := keptFD(t, pod+"/f", unix.O_RDONLY)
			must(t, user.do(func() error { return unix.Fchmod(held, 0o640) }))
			must(t, unix.Chown(other+"/f", 6, 6))
			if takeover {
				c.Must("mount", "--takeover", node)
			}
			if user.do(func() error { return unix.Fchmod(held, 0o777) }) == nil {
				t.Error("the former owner has changed the mode")
			}
			run(t, 5, false, "chmod 777 f")
			run(t, 6, true, "chmod 644 f")
			must(t, errors.Join(unix.Chown(other+"/f", 5, 5), unix.Chown(other+"/tmp", 5, 5)))
			for _, name := range []string{"/f", "/tmp"} {
				must(t, user.do(func() error {
					return withFD(pod+name, unix.O_RDONLY, func(fd int) error { return unix.Fchmod(fd, 0o1777) })
				}))
			}
			must(t, unix.Chown(other+"/tmp", 0, 0))
		}
	})
	t.Run("name swapped elsewhere", func(t *testing.T) {
		for round := range raceRounds / 4 {
			x, y := fmt.Sprint("/tmp/x", round), fmt.Sprint("/tmp/y", round)
			makeOwned(t, other+x, 5, 5, 0o644)
			makeOwned(t, other+y, 0, 0, 0o644)
			stop := meanwhile(t, func() error {
				return unless(unix.Renameat2(unix.AT_FDCWD, other+x, unix.AT_FDCWD, other+y, unix.RENAME_EXCHANGE), unix.ENOENT)
			})
			err := user.do(func() error {
				for {
					if err := unix.Unlink(pod + x); err == nil || unless(err, unix.EPERM, unix.ESTALE) != nil {
						return err
					}
				}
			})
			stop()
			must(t, err)
			if lstatOf(t, other+y).Uid != 0 {
				t.Fatalf("round %d: the user removed root's file", round)
			}
		}
	})
}

func kernelOffersIdmap(t *testing.T) bool {
	var u unix.Utsname
	var major, minor int
	must(t, unix.Uname(&u))
	_, err := fmt.Sscanf(unix.ByteSliceToString(u.Release[:]), "%d.%d", &major, &minor)
	must(t, err)
	return os.Getenv("CAPSTAN_FUSE_PROTOCOL") == "" && (major > 6 || major == 6 && minor >= 12)
}

// A volume's mount allows idmapping, so the kernel does not name the caller, and it leaves this check to
// the file system.
func TestEmptyChownOfASetIDFileOnAVolume(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1"))
	node := c.Mount("-o", "allow_other,idmap")
	file := node + "/program"
	check := func(who account, path string, wantErr unix.Errno, wantMode uint32) {
		t.Helper()
		makeOwned(t, file, firstUser.id, teamGroup, 0o6755)
		what := fmt.Sprintf("chown(-1, -1) by %+v", who)
		expectErrno(t, what, who.do(func() error { return unix.Chown(path, -1, -1) }), wantErr)
		if got := lstatOf(t, file).Mode & 0o7777; got != wantMode {
			t.Errorf("%s left mode %o, want %o", what, got, wantMode)
		}
		must(t, os.Remove(file))
	}
	check(secondUser, file, unix.EPERM, 0o6755)
	check(firstUser, file, 0, 0o755)
	check(account{id: secondUser.id, caps: 1 << unix.CAP_FOWNER}, file, 0, 0o755)
	check(account{}, file, 0, 0o755)
	if !kernelOffersIdmap(t) {
		return
	}
	// Here the owner has another id than the file, and must not be refused as a stranger.
	pod, err := mountIdmapped(t, node)
	must(t, err)
	makeOwned(t, file, firstUser.id, teamGroup, 0o6755)
	owner := account{id: podBase + firstUser.id}
	must(t, owner.do(func() error { return unix.Chown(pod+"/program", -1, -1) }))
}
