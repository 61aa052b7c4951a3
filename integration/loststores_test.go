package integration

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// mappedCopier takes a lock, and copies "original" through a mapping of "copy". It prints a line after each
// step, and reads a line before the next step. It ignores the errors of its write-back.
const mappedCopier = `
import fcntl, mmap, os
fcntl.flock(os.open("lock", os.O_RDWR | os.O_CREAT), fcntl.LOCK_EX)
data = open("original", "rb").read()
copy = os.open("copy", os.O_RDWR | os.O_CREAT)
os.ftruncate(copy, len(data)), os.fsync(copy)
pages = mmap.mmap(copy, len(data))
print(flush=True), input()
pages[:] = data
print(flush=True), input()
`

// startMappedCopier returns its shell, and the line with which that shell makes it take a step.
func startMappedCopier(t *testing.T, dir string) (shell func(line, want string), step string) {
	harness.Need(t, "python3")
	shell = startInterpreter(t, dir, "setsid", "env", "PROGRAM="+mappedCopier, "bash")
	shell(`seq 99999 >original && sync original && coproc python3 -c "$PROGRAM"`, "ok")
	shell(`read -u "${COPROC[0]}"`, "ok")
	return shell, `echo >&"${COPROC[1]}" && { read -u "${COPROC[0]}" || wait; }`
}

func TestLostStoresStopTheShellAboveTheirProgram(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1"))
	s := survivor{Cluster: c, mnt: c.Mount()}
	shell, step := startMappedCopier(t, s.mnt)
	c.Must("blocklist", "add", s.process(t).Client)
	saysEventually(t, c, []string{s.mnt + "/lock"}, "lost", s.mnt)
	shell(step, "ok")
	shell(step, "ok")
	saysEventually(t, c, []string{s.mnt + "/copy"}, "lost", s.mnt)
	shell("rm original", ioError)
}

// The mount has not seen the stores when it returns. It will refuse them if the lock is lost, and the kernel
// drops them if another host has emptied the file.
func TestReturnKeepsTheOriginalOfAMappedCopy(t *testing.T) {
	for name, conflict := range map[string]func(t *testing.T, dir string) error{
		"lock": func(t *testing.T, dir string) error {
			return unix.Flock(int(openWith(t, dir+"/lock", "").Fd()), unix.LOCK_EX)
		},
		"truncate": func(_ *testing.T, dir string) error { return os.Truncate(dir+"/copy", 0) },
	} {
		t.Run(name, func(t *testing.T) {
			c := harness.Up(t, harness.Args("--osds", "1", "--session-validity", "5s", "--revoke-deadline", "2s"))
			host, other := c.NewHost(t), c.Mount()
			mnt := host.Mount("--dirty-expire", "1m")
			must(t, os.Mkdir(mnt+"/job", 0o755))
			shell, step := startMappedCopier(t, mnt+"/job")
			shell(`touch warm && rm warm && sync -f . && cat original >/dev/null`, "ok")
			shell(step, "ok")

			host.Cut()
			shell("setsid --wait timeout -s KILL 30 rm original", "ok") // by a program without a lock
			must(t, conflict(t, other+"/job"))
			host.Heal()
			saysEventually(t, c, []string{mnt + "/job/original"}, "lost", mnt)
			shell(step, "ok")
			expectPrefix(t, other+"/job/original", "1\n2\n")
		})
	}
}

func TestStoresToAFileThatAnotherHostHasDeletedStopTheirProgram(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1", "--session-validity", "5s", "--revoke-deadline", "2s"))
	host, other := c.NewHost(t), c.Mount()
	mnt := host.Mount()
	shell, step := startMappedCopier(t, mnt)
	shell(step, "ok")

	host.Cut()
	must(t, os.Remove(other+"/copy"))
	host.Heal()
	shell("ls >/dev/null", "ok")
	shell(step, "ok")
	saysEventually(t, c, []string{mnt + "/copy"}, "lost", mnt)
	shell("rm original", ioError)
}

func TestReplacementWaitsForTheStoresToAMapping(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1"))
	s := survivor{Cluster: c, mnt: c.Mount("--dirty-expire", "1m")}
	shell, step := startMappedCopier(t, s.mnt)
	shell(step, "ok")
	before := writeStats(t, s.mnt)
	shell("mv copy original", "ok")
	replaced := writeStats(t, s.mnt)
	shell("sync -f .", "ok")
	if synced := writeStats(t, s.mnt); replaced.Flights == before.Flights || synced.Flights != replaced.Flights {
		t.Errorf("%d writes precede the rename, %d its end, and %d the end of a sync", before.Flights, replaced.Flights, synced.Flights)
	}
}

// mappedOutage is a file that a host has mapped before its mount was stopped.
type mappedOutage struct {
	file  *os.File
	pages []byte
	other string // the file's path on another host
	pid   int    // of the stopped mount
}

const mappedOutageSize = 200_000

// beginMappedOutage maps a file of zeros, lets use touch the pages, and stops the mount.
func beginMappedOutage(t *testing.T, use func(dir string, pages []byte)) mappedOutage {
	c := harness.Up(t, harness.Args("--osds", "1", "--session-validity", "3s", "--revoke-deadline", "2s"))
	a, b := c.Mount(), c.Mount()
	f, err := os.Create(a + "/f")
	must(t, err)
	t.Cleanup(func() { t.Logf("close after the outage: %v", f.Close()) })
	must(t, errors.Join(f.Truncate(mappedOutageSize), f.Sync()))
	pages, err := unix.Mmap(int(f.Fd()), 0, mappedOutageSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	must(t, err)
	t.Cleanup(func() { must(t, unix.Munmap(pages)) })
	pid := server(t, c, a) // before the stores, since a child's close would write them back
	use(a, pages)
	stopProcess(t, pid)
	return mappedOutage{file: f, pages: pages, other: b + "/f", pid: pid}
}

// rewrite fills the file from the other host, and lets the stopped mount go on.
func (m mappedOutage) rewrite(t *testing.T, flags int) (contents string) {
	contents = strings.Repeat("n", mappedOutageSize)
	f, err := os.OpenFile(m.other, os.O_WRONLY|flags, 0)
	must(t, err)
	_, err = f.WriteString(contents)
	must(t, errors.Join(err, f.Sync(), f.Close(), unix.Kill(m.pid, unix.SIGCONT)))
	return contents
}

func TestAReturnWritesNoOldStoresIntoAChangedFile(t *testing.T) {
	for name, flags := range map[string]int{"in place": 0, "truncated": os.O_TRUNC} {
		t.Run(name, func(t *testing.T) {
			m := beginMappedOutage(t, func(_ string, pages []byte) { copy(pages[8192:], "stores") })
			rewritten := m.rewrite(t, flags)
			expectErrno(t, "fsync after the return", m.file.Sync(), unix.EIO)
			if got, err := os.ReadFile(m.other); err != nil || string(got) != rewritten {
				t.Errorf("%d bytes of the rewritten file are left: %v", strings.Count(string(got), "n"), err)
			}
		})
	}
}

func TestLostStoresEndTheChangesOfTheirProgram(t *testing.T) {
	var log *os.File
	m := beginMappedOutage(t, func(dir string, pages []byte) {
		var err error
		log, err = os.Create(dir + "/log")
		must(t, err)
		_, err = log.WriteString(strings.Repeat("-", 10_000))
		must(t, errors.Join(err, log.Sync()))
		copy(pages[8192:], "result")
		_, err = log.WriteString("done")
		must(t, err)
	})
	m.rewrite(t, 0)
	expectErrno(t, "fsync of the log", log.Sync(), unix.EIO)
	t.Logf("close of the log: %v", log.Close())
	if got, err := os.ReadFile(filepath.Dir(m.other) + "/log"); err != nil || strings.HasSuffix(string(got), "done") {
		t.Errorf("the log of %d bytes announces a result that is lost: %v", len(got), err)
	}
}

// A program moves a record out of a mapped file, and another host keeps the copy from being restored.
func TestAReturnDropsTheStoresThatFollowALostWrite(t *testing.T) {
	var archive *os.File
	m := beginMappedOutage(t, func(dir string, pages []byte) {
		var err error
		archive, err = os.Create(dir + "/archive")
		must(t, err)
		_, err = archive.WriteString(strings.Repeat("-", 10_000))
		copy(pages[8192:], "record")
		must(t, errors.Join(err, archive.Sync(), unix.Msync(pages, unix.MS_SYNC)))
		_, err = archive.Write(pages[8192:8198])
		must(t, err)
		copy(pages[8192:], "erased")
	})
	other, err := os.OpenFile(filepath.Dir(m.other)+"/archive", os.O_WRONLY, 0)
	if err == nil {
		_, err = other.WriteString("another host's")
	}
	must(t, errors.Join(err, other.Sync(), other.Close(), unix.Kill(m.pid, unix.SIGCONT)))

	expectErrno(t, "fsync of the copy", archive.Sync(), unix.EIO)
	t.Logf("close of the copy: %v", archive.Close())
	expectErrno(t, "fsync of the mapped file", m.file.Sync(), unix.EIO)
	if got, err := os.ReadFile(m.other); err != nil || string(got[8192:8198]) != "record" {
		t.Errorf("the record is gone in both files: %v", err)
	}
}

// The stores are a copy, and the cluster has the deletion of their original. Another file has a conflict.
func TestAReturnKeepsTheStoresThatPrecedeADeletion(t *testing.T) {
	var log *os.File
	m := beginMappedOutage(t, func(dir string, pages []byte) {
		var err error
		log, err = os.Create(dir + "/log")
		must(t, err)
		_, err = log.WriteString(strings.Repeat("-", 10_000))
		must(t, errors.Join(err, log.Sync(), writeSynced(dir+"/original", []byte("copied"))))
		copy(pages[8192:], "copied")
		top, err := os.Open(dir)
		must(t, errors.Join(err, os.Remove(dir+"/original"), top.Sync(), top.Close(), unix.Msync(pages[:4096], unix.MS_SYNC)))
		_, err = log.WriteString("done")
		must(t, err)
	})
	must(t, errors.Join(os.Truncate(filepath.Dir(m.other)+"/log", 0), unix.Kill(m.pid, unix.SIGCONT)))

	t.Logf("fsync and close of the log: %v", errors.Join(log.Sync(), log.Close()))
	must(t, m.file.Sync())
	if got, err := os.ReadFile(m.other); err != nil || string(got[8192:8198]) != "copied" {
		t.Errorf("both the copy and the original are gone: %v", err)
	}
}

// A hole punch has reached the OSDs, so the copy that precedes it must outlast a conflict in another file.
func TestAReturnKeepsTheWritesThatPrecedeAHolePunch(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1", "--session-validity", "5s", "--revoke-deadline", "2s"))
	host, other := c.NewHost(t), c.Mount()
	mnt := host.Mount("--dirty-expire", "1m")
	sh(t, mnt, "seq 9999 | tee log copy >original; sync log copy original .")
	log, copied, original := openToWrite(t, mnt+"/log"), openToWrite(t, mnt+"/copy"), openToWrite(t, mnt+"/original")
	_, logErr := log.WriteString("begun")
	_, copyErr := copied.WriteString("copied")
	must(t, errors.Join(logErr, copyErr, unix.Fallocate(int(original.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, 8192)))

	host.Cut()
	must(t, os.Truncate(other+"/log", 0))
	host.Heal()
	must(t, copied.Sync())
	expectPrefix(t, other+"/copy", "copied")
}

func openToWrite(t *testing.T, path string) *os.File {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	must(t, err)
	t.Cleanup(func() { t.Logf("close after the outage: %v", f.Close()) })
	return f
}

func TestAReturnDropsTheStoresUnderALockThatAnotherHostHasTaken(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1", "--session-validity", "5s", "--revoke-deadline", "2s"))
	host, other := c.NewHost(t), c.Mount()
	mnt := host.Mount()
	sh(t, mnt, "seq 9999 >data; touch lock; sync data lock .")
	harness.Need(t, "python3")
	shell := startInterpreter(t, mnt, "setsid", "env", "PROGRAM="+lockedStorer, "bash")
	shell(`coproc python3 -c "$PROGRAM"`, "ok")
	shell(`read -u "${COPROC[0]}"`, "ok")

	host.Cut()
	const step = `echo >&"${COPROC[1]}" && read -u "${COPROC[0]}" answer && echo "$answer"`
	shell(step, "released")
	must(t, unix.Flock(int(openWith(t, other+"/lock", "").Fd()), unix.LOCK_EX))
	host.Heal()
	shell(step, "Input/output error")
	expectPrefix(t, other+"/data", "1\n2\n")
}

// lockedStorer stores to a mapping under a lock, closes the lock, and then syncs.
const lockedStorer = `
import fcntl, mmap, os
lock, data = os.open("lock", os.O_RDWR), os.open("data", os.O_RDWR)
fcntl.flock(lock, fcntl.LOCK_EX)
pages = mmap.mmap(data, 0)
pages[:3] = b"new"
print(flush=True), input()
os.close(lock)
print("released", flush=True), input()
try:
    os.fsync(data)
    print("synced", flush=True)
except OSError as error:
    print(error, flush=True)
`

func TestAMappingWithoutStoresGoesOnAfterAReturn(t *testing.T) {
	m := beginMappedOutage(t, func(_ string, pages []byte) { t.Logf("the mapping shows %d", pages[8192]) })
	m.rewrite(t, 0)
	testkit.Await(t, "the mapping shows the other host's write", func() bool { return m.pages[8192] == 'n' })
	copy(m.pages[8192:], "stores")
	must(t, m.file.Sync())
	if got, err := os.ReadFile(m.other); err != nil || string(got[8191:8199]) != "nstoresn" {
		t.Errorf("the other host does not read the new stores: %v", err)
	}
}
