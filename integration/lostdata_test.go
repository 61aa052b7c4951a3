package integration

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/base/userxattr"
	"github.com/capstan-fs/capstan/internal/testkit"
)

const ioError = "Input/output error"

// userShell is a shell of an ordinary user in a session of its own. It has capstan on its path.
func userShell(t *testing.T, dir, uid string) func(line, want string) {
	harness.Need(t, "setpriv")
	shell := startInterpreter(t, dir, "setsid", "setpriv", "--reuid", uid, "--regid", uid, "--clear-groups", "bash")
	shell(`capstan() { `+programForUsers(t)+` "$@"; }`, "ok")
	return shell
}

// A crash costs the buffered data of closed files, so no call of their author fails by itself.
func TestNoSyncVouchesForLostData(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1"))
	s := survivor{Cluster: c, mnt: c.Mount("-o", "restart,allow_other", "--dirty-expire", "1m")}
	must(t, os.Chmod(s.mnt, 0o777))
	author, stranger := userShell(t, s.mnt, "2001"), userShell(t, s.mnt, "2002")
	author("seq 9999 >original && echo old >state && capstan sync .", "ok")
	author("for name in read replacing moved emptied; do cat original >$name; done; exec 8>open && echo data >&8 && sync .", "ok")
	s.crashWithLoss(t)

	stranger("capstan sync . && sync -f . && cat read && capstan lost .", "no loss of yours")
	s.takeOver(t)
	forgetInodes(t, s.mnt)
	s.crash(t)
	for range 2 {
		author("capstan sync .", "capstan lost")
		author("sync -f .", ioError)
		author("sync -f original", ioError)
		author("rm original", ioError)
		author("echo 1 >new && mv replacing new", ioError)
	}
	author("mv moved elsewhere", "ok")
	author("sync read", ioError)
	author("sync read .", "ok")
	author("/bin/true && perl -MIO::Handle -e 'IO::Handle->new_from_fd(8, q(w))->sync or die $!'", ioError) // after a child's close
	author("capstan lost .", "Stopped: the processes of user 2001 in session")

	restarted := userShell(t, s.mnt, "2001")
	restarted("echo whole >emptied && mv emptied state && capstan lost --accept .", "/replacing")
	author("capstan sync . && mv replacing new && rm original", "ok")
	c.Must("sync", s.mnt)
}

// forgetInodes makes the mount drop what no program has open.
func forgetInodes(t *testing.T, mnt string) {
	startInterpreter(t, "/", "bash")("mount --internal-only -o remount "+mnt, "ok")
}

func TestUnmountListsTheLossesThatNobodyHasAccepted(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1"))
	s := survivor{Cluster: c, mnt: c.Mount("-o", "restart", "--dirty-expire", "1m")}
	must(t, os.WriteFile(s.mnt+"/warm", []byte(strings.Repeat("x", 1<<16)), 0o644))
	c.Must("sync", s.mnt)
	must(t, os.WriteFile(s.mnt+"/lost", []byte(strings.Repeat("x", 1<<16)), 0o644))
	s.crashWithLoss(t)
	saysEventually(t, c, []string{s.mnt + "/lost"}, "lost", s.mnt)
	saysEventually(t, c, []string{"capstan_mount_pending_losses"}, "daemon", s.mnt, "metrics")
	out, err := c.Run("umount", s.mnt)
	if _, statErr := os.Stat(s.mnt + "/warm"); err == nil || !strings.Contains(out, s.mnt+"/lost") || statErr == nil {
		t.Errorf("umount prints %q and ends with %v; a stat on the mount then returns %v", out, err, statErr)
	}
}

func TestSquashedRootAcceptsEverybodysLosses(t *testing.T) {
	harness.Need(t, "getfattr")
	c := harness.Up(t, harness.Args("--osds", "1"))
	must(t, os.Chmod(c.Mount(), 0o777))
	key := createKey(c, "node", "--root-squash")
	s := survivor{Cluster: c, mnt: c.Mount("--conf", key, "-o", "restart,allow_other", "--dirty-expire", "1m")}
	author := userShell(t, s.mnt, "2001")
	author("seq 9999 >original && capstan sync . && exec 8>copy && cat original >&8", "ok")
	s.crashWithLoss(t)
	author("! cmp original copy", "ok")
	author("capstan sync .", "capstan lost")
	startInterpreter(t, s.mnt, "bash")("getfattr -n ceph.mount.accept_all .", "ok")
	author("capstan sync . && rm original", "ok")
}

func writeStats(t *testing.T, mnt string) client.Stats {
	socket, err := localmount.ControlSocketOf(mnt)
	must(t, err)
	var status struct{ Data client.Stats }
	testkit.Await(t, "the mount's status", func() bool { return localmount.Ask(t.Context(), socket, "status", &status) == nil })
	return status.Data
}

func TestSyncWaitsForTheStoresToAMapping(t *testing.T) {
	const size = 16 << 20
	c := harness.Up(t, harness.Args("--osds", "1"))
	s := survivor{Cluster: c, mnt: c.Mount("--dirty-expire", "1m")}
	// Neither starts a child, whose close of the inherited file would write the pages back.
	for i, sync := range []func() error{
		func() error { _, err := localmount.Sync(t.Context(), s.mnt); return err },
		func() error { _, err := unix.Getxattr(s.mnt, userxattr.Sync, make([]byte, 1)); return err },
	} {
		name := fmt.Sprint("/f", i)
		f := openWith(t, s.mnt+name, "")
		must(t, errors.Join(f.Truncate(size), f.Sync()))
		pages, err := unix.Mmap(int(f.Fd()), 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
		must(t, err)
		copy(pages, strings.Repeat("x", size))
		must(t, sync())
		synced := writeStats(t, s.mnt)
		must(t, errors.Join(unix.Munmap(pages), f.Sync()))
		if later := writeStats(t, s.mnt); later.Flights != synced.Flights || later.WritesThrough != synced.WritesThrough {
			t.Errorf("writes have followed sync %d: first %+v, then %+v", i, synced, later)
		}
	}
}

// The writer closes its output, as a shell does for a redirection or at its exit, and drops the error.
func TestACloseThatNobodySeesEndsNoStop(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1"))
	s := survivor{Cluster: c, mnt: c.Mount("-o", "restart,allow_other", "--dirty-expire", "1m")}
	must(t, os.Chmod(s.mnt, 0o777))
	shell := userShell(t, s.mnt, "2001")
	shell("seq 9999 >original && sync original && coproc bash -c 'exec 8>copy; cat original >&8; echo copied; read; cat /dev/null 8>&-'", "ok")
	shell(`read -u "${COPROC[0]}"`, "ok")
	s.crashWithLoss(t)
	shell(`echo >&"${COPROC[1]}" && wait && touch new`, "ok")
	shell("rm original", ioError)

	// That user's loss is no reason for root's copy to fail.
	c.Must("copy", t.TempDir(), s.mnt+"/unrelated")
}

// Version 0.6.0 has no record of losses, and goes by the error count of each file.
func TestReleasedSuccessorReportsALoss(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1"))
	s := survivor{Cluster: c, mnt: c.Mount("-o", "restart", "--dirty-expire", "1m")}
	shell := startInterpreter(t, s.mnt, "bash")
	shell("seq 9999 >original && sync -f . && cat original >copy", "ok")
	s.crashWithLoss(t)
	shell("! cmp original copy && exec 8<copy", "ok")
	c.UseBinary(harness.BinaryOf(t, "0.6.0"))
	s.takeOver(t)
	shell("sync copy", ioError)
}

func TestALostFileIsListedWhereItWasMoved(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1"))
	s := survivor{Cluster: c, mnt: c.Mount("-o", "restart", "--dirty-expire", "1m")}
	shell := startInterpreter(t, s.mnt, "bash")
	shell("mkdir tmp done && seq 9999 >warm && sync -f . && cat warm >tmp/result && mv tmp/result done/", "ok")
	shell("sync done", "ok") // a file whose move is unconfirmed is listed under its old name
	s.crashWithLoss(t)
	saysEventually(t, c, []string{s.mnt + "/done/result"}, "lost", s.mnt)
}

// The shell itself has the output open, and ignores the error of its close.
func TestAFailedCloseFreesNoChild(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1"))
	s := survivor{Cluster: c, mnt: c.Mount("-o", "restart", "--dirty-expire", "1m")}
	shell := startInterpreter(t, s.mnt, "setsid", "bash")
	shell("seq 9999 >part && sync part && exec 8>all && cat part >&8", "ok")
	s.crashWithLoss(t)
	shell("exec 8>&- && ls", "ok")
	shell("sleep 0.2; rm part", ioError) // the kernel releases the file after the close
}

func TestSyncFollowsALinkToAnotherMount(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1"))
	s := survivor{c, c.Mount("-o", "restart", "--dirty-expire", "1m"), c.Mount()}
	must(t, errors.Join(os.Mkdir(s.mnt+"/dir", 0o755), os.Symlink(s.mnt+"/dir", s.other+"/link")))
	shell := startInterpreter(t, s.other, "bash")
	shell("cd link && seq 9999 >original && sync original && cat original >copy", "ok")
	s.crashWithLoss(t)
	for _, path := range []string{".", s.other + "/link"} {
		shell(programForUsers(t)+" sync "+path, "changes are lost")
		shell(programForUsers(t)+" lost "+path, "/dir/copy")
	}
}

func TestUnmountDoesNotVouchForACrashedMount(t *testing.T) {
	for options, want := range map[string]string{"rw": "its process has ended", "restart": "changes were lost"} {
		c := harness.Up(t, harness.Args("--osds", "1")) // in a directory that another mount has used, the close would store the data
		mnt := c.Mount("-o", options, "--dirty-expire", "1m")
		must(t, os.WriteFile(mnt+"/"+options, []byte(strings.Repeat("x", 1<<16)), 0o644))
		if options == "restart" {
			survivor{Cluster: c, mnt: mnt}.crashWithLoss(t)
		} else {
			must(t, unix.Kill(mountPID(t, c, mnt), unix.SIGKILL))
		}
		refuses(t, c, []string{want, "is unmounted"}, "umount", mnt)
	}
}

func TestOnlyTheCommandWhoseCloseHasFailedIsFreed(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1"))
	s := survivor{Cluster: c, mnt: c.Mount("-o", "restart,allow_other", "--dirty-expire", "1m")}
	must(t, os.Chmod(s.mnt, 0o777))
	shell := userShell(t, s.mnt, "2001")
	shell("seq 9999 >original && mkfifo copied go && exec 6<>copied 7<>go && capstan sync .", "ok")
	shell(`bash -c '{ cat original; echo >&6; read -u 7; x=$(true); } >copy; exec rm original' & read -u 6`, "ok")
	s.crashWithLoss(t)
	shell("echo >&7; wait; test -e original", "ok")
}

func TestEventsNameTheDelegatedDirectoryOfADeadMount(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1"))
	s := survivor{Cluster: c, mnt: c.Mount()}
	must(t, os.Mkdir(s.mnt+"/job", 0o755))
	// The shell itself kills the process, before the delegation is idle.
	sh(t, s.mnt+"/job", `mkdir $(seq 50); kill -KILL $1`, strconv.Itoa(s.process(t).PID))
	saysEventually(t, c, []string{`was changing "/job"`}, "events", "--kind", "client")
}

func TestNoSyncVouchesForTheMappingOfADaemon(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1"))
	s := survivor{Cluster: c, mnt: c.Mount("-o", "restart,allow_other", "--dirty-expire", "1m")}
	sh(t, s.mnt, `truncate -s 1M out; sync out`)
	shell := startInterpreter(t, s.mnt, "setsid", "bash")
	shell(`setsid -w setpriv --reuid 2001 --regid 2001 --clear-groups /usr/bin/python3 -c `+
		`'import mmap, os; m = mmap.mmap(8, 0); m[:4] = b"copy"; m.close(); os.close(8)' 8<>out`, "ok")
	s.crashWithLoss(t)
	userShell(t, s.mnt, "2001")("capstan sync .", "capstan lost")
	userShell(t, s.mnt, "2002")("capstan sync .", "ok")
	c.Must("lost", "--accept", s.mnt)
}

func TestCopyToASynchronousDescriptorIsDurable(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1"))
	s := survivor{Cluster: c, mnt: c.Mount("-o", "restart", "--dirty-expire", "1m")}
	sh(t, s.mnt, "seq 9999 >original; sync original")
	from, to := openUntilEnd(t, s.mnt+"/original", os.O_RDONLY), openUntilEnd(t, s.mnt+"/copy", os.O_WRONLY|os.O_SYNC)
	for _, opener := range []string{"this process", "the previous process"} {
		before := writeStats(t, s.mnt)
		_, err := unix.CopyFileRange(int(from.Fd()), new(int64), int(to.Fd()), nil, 40_000, 0)
		must(t, err)
		copied := writeStats(t, s.mnt)
		must(t, to.Sync())
		if synced := writeStats(t, s.mnt); copied.Flights == before.Flights || synced.Flights != copied.Flights {
			t.Errorf("opened by %s: %d flights before the copy, %d after it, and %d after an fsync",
				opener, before.Flights, copied.Flights, synced.Flights)
		}
		s.takeOver(t)
	}
}

func TestACrashUndoesNoTruncation(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1"))
	s := survivor{Cluster: c, mnt: c.Mount("-o", "restart")}
	other, old, rank := c.Mount(), s.process(t), c.Proc("mds.a").PID
	const size = 200_000
	must(t, os.WriteFile(s.mnt+"/f", make([]byte, size), 0o644))
	f := openUntilEnd(t, s.mnt+"/f", os.O_RDWR)
	must(t, f.Sync())
	_, readErr := f.Read(make([]byte, size))
	_, writeErr := f.WriteString("more")
	must(t, errors.Join(readErr, writeErr))

	sigstop(t, rank)
	truncated := make(chan error, 1)
	go func() { truncated <- f.Truncate(0) }()
	time.Sleep(500 * time.Millisecond) // for the request to reach the rank's socket
	must(t, errors.Join(unix.Kill(old.PID, unix.SIGKILL), unix.Kill(rank, unix.SIGCONT), <-truncated))
	_, err := f.WriteAt([]byte("new"), 0)
	must(t, errors.Join(err, f.Sync()))
	if got, err := os.ReadFile(other + "/f"); err != nil || string(got) != "new" {
		t.Errorf("the file has %d bytes: %v", len(got), err)
	}
}
