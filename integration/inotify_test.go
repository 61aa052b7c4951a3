package integration

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/fsnotify/fsnotify"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/internal/notified"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// heard collects lines of events.
type heard struct {
	t      *testing.T
	mu     sync.Mutex
	text   bytes.Buffer
	probes int
}

func (h *heard) Write(b []byte) (int, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.text.Write(b)
}

func (h *heard) add(line string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.text.WriteString(line + "\n")
}

// take removes all up to the last of some lines, if it has lines that end so, in this order.
func (h *heard) take(lines ...string) (taken string, _ error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	rest := h.text.String()
	for _, line := range lines {
		var found bool
		if _, rest, found = strings.Cut(rest, line+"\n"); !found {
			return "", fmt.Errorf("no %q among:\n%s", line, tail(h.text.Bytes()))
		}
	}
	return string(h.text.Next(h.text.Len() - len(rest))), nil
}

func (h *heard) await(lines ...string) (taken string) {
	h.t.Helper()
	testkit.Await(h.t, "the events "+strings.Join(lines, ", "), func() (err error) {
		taken, err = h.take(lines...)
		return err
	})
	return taken
}

// settle returns when the watch of dir, given by its path on another mount, is followed and has caught up.
func (h *heard) settle(dir string) (before string) {
	h.t.Helper()
	h.probes++
	name := fmt.Sprint("probe", h.probes)
	must(h.t, unix.Mkfifo(dir+"/"+name, 0o600))
	before = h.await("create " + name)
	must(h.t, os.Remove(dir+"/"+name))
	return before + h.await("delete "+name)
}

// inotifyOn marks the second half of a rename whose halves have one cookie.
func inotifyOn(t *testing.T, paths ...string) *heard {
	h := &heard{t: t}
	var cookie uint32
	w, err := notified.NewWatcher(func(e notified.Event) {
		h.add(e.String())
		if e.Cookie != 0 && e.Cookie == cookie {
			h.add("paired")
		}
		cookie = e.Cookie
	})
	must(t, err)
	t.Cleanup(func() { must(t, w.Close()) })
	for _, path := range paths {
		_, err := w.Add(path)
		must(t, err)
	}
	return h
}

func hearProgram(t *testing.T, cmd *exec.Cmd) *heard {
	h := &heard{t: t}
	cmd.Stdout, cmd.Stderr = h, h
	must(t, cmd.Start())
	t.Cleanup(func() { t.Log(cmd.Args[0], "has ended:", cmd.Process.Kill(), cmd.Wait()) })
	return h
}

var oneOSD = harness.Args("--osds", "1", "--pool-size", "1")

// The local file system is the oracle. Before each step the kernel is made to cache the names (W1, W3).
func TestInotifyRaisesTheEventsOfALocalFileSystem(t *testing.T) {
	c := harness.Up(t, oneOSD)
	a, b, local := c.Mount(), c.Mount("-o", "inotify,name_cache=always"), t.TempDir()
	sh(t, a, `mkdir d e out "$1"/{d,e,out}`, local)
	got, want := inotifyOn(t, b+"/d", b+"/e"), inotifyOn(t, local+"/d", local+"/e")
	got.settle(a + "/d")
	got.settle(a + "/e")
	events := func(text string) []string {
		lines := strings.FieldsFunc(text, func(r rune) bool { return r == '\n' })
		return slices.Compact(slices.DeleteFunc(lines, func(line string) bool { return strings.Contains(line, "probe") }))
	}
	for _, step := range []string{"echo 1 >f", "echo 2 >>f", "chmod 600 f", "truncate -s 1 f", "mv f g", "ln -s g f", "mv g f",
		"ln f g", "rm g", "mv f ../e/f", "mv ../e/f ../out/f", "mv ../out/f f", "rm f",
		"mkdir f", "chmod 700 f", "mv f g", "rmdir g", "chmod 750 ."} {
		for _, name := range []string{"f", "g"} {
			if _, err := os.Lstat(b + "/d/" + name); !errors.Is(err, os.ErrNotExist) {
				must(t, err)
			}
		}
		sh(t, local+"/d", step+`; cd "$1"; `+step, a+"/d")
		expected := events(want.settle(local + "/d"))
		if seen := events(got.await(expected...) + got.settle(a+"/d")); !slices.Equal(seen, expected) {
			t.Errorf("%s: got %q, want %q", step, seen, expected)
		}
	}
	sh(t, b, "mkdir d/own; sync d")
	if seen := got.settle(a + "/d"); strings.Count(seen, "create own/") != 1 {
		t.Errorf("a local change must be reported once (IN5):\n%s", seen)
	}

	sh(t, a, "mkdir d/moving")
	moving := inotifyOn(t, b+"/d/moving")
	moving.settle(a + "/d/moving")
	sh(t, a, "mv d/moving e")
	got.settle(a + "/e")
	moving.settle(b + "/e/moving") // the kernel's inode is still the same
	sh(t, a, "rmdir e/moving")

	sh(t, a, "echo 1 >out/file")
	file := inotifyOn(t, b+"/out/file")
	sh(t, a, "echo 2 >>out/file")
	file.await("modify", "close")
	sh(t, a, "mv out/file out/renamed; rm out/renamed; rmdir e")
	file.await("move-self", "attrib", "delete-self", "ignored")
	got.await("delete-self", "ignored")
}

// W2: a replay that dropped these dentries would detach the mount, and take the working directory's path.
func TestInotifyLeavesSubmountsAndWorkingDirectories(t *testing.T) {
	c := harness.Up(t, oneOSD)
	a, b := c.Mount(), c.Mount("-o", "inotify,cache_root_acl")
	h := inotifyOn(t, b)
	h.settle(a)
	sh(t, a, "mkdir -p mounted/point work/deep; echo 1 >open")
	h.await("close open")
	must(t, unix.Mount("none", b+"/mounted/point", "tmpfs", 0, ""))
	sh(t, b, "touch mounted/point/inside")
	worker := exec.Command("sleep", "1d")
	worker.Dir = b + "/work/deep"
	hearProgram(t, worker)
	open, err := os.Open(b + "/open")
	must(t, err)

	sh(t, a, "for d in mounted work; do mv $d x; mv x $d; chmod 700 $d; done; echo 2 >>open")
	h.await("close open")
	for link, want := range map[string]string{
		fmt.Sprintf("/proc/%d/cwd", worker.Process.Pid): worker.Dir,
		fmt.Sprint("/proc/self/fd/", open.Fd()):         open.Name(),
	} {
		if got, err := os.Readlink(link); got != want {
			t.Errorf("%s is now %q: %v", want, got, err)
		}
	}
	sh(t, b, "test -e mounted/point/inside")
	must(t, errors.Join(open.Close(), unix.Unmount(b+"/mounted/point", 0)))
}

// W3: when the removal is replayed, the kernel already trusts the name of the new directory.
func TestInotifyRemovesNoLiveDirectory(t *testing.T) {
	c := harness.Up(t, oneOSD)
	a, b := c.Mount(), c.Mount("-o", "inotify,name_cache=always")
	h := inotifyOn(t, b)
	must(t, os.Mkdir(a+"/d", 0o755))
	h.settle(a)
	for range 10 {
		must(t, errors.Join(os.Remove(a+"/d"), os.Mkdir(a+"/d", 0o755), unix.Access(b+"/d", unix.X_OK)))
		dir, err := os.OpenRoot(b + "/d")
		must(t, err)
		h.settle(a)
		must(t, errors.Join(dir.Mkdir("new", 0o755), dir.Remove("new"), dir.Close()))
	}
}

// IN2 and W4: whatever is being replayed, a name leads to a whole file, and a log does not shrink.
func TestInotifyMisleadsNoOtherThread(t *testing.T) {
	c := harness.Up(t, oneOSD)
	a, b := c.Mount(), c.Mount("-o", "inotify")
	sh(t, a, "echo whole >conf; touch log")
	h := inotifyOn(t, b)
	h.settle(a)
	var appended atomic.Int64
	var stop atomic.Bool
	var reader sync.WaitGroup
	defer reader.Wait()
	defer stop.Store(true)
	reader.Go(func() {
		for ; !stop.Load() && !t.Failed(); time.Sleep(100 * time.Microsecond) {
			least := appended.Load()
			conf, confErr := os.ReadFile(b + "/conf")
			log, logErr := os.ReadFile(b + "/log")
			if string(conf) != "whole\n" || int64(len(log)) < least || logErr != nil {
				t.Errorf("conf is %q (%v), and log has %d of %d bytes (%v)", conf, confErr, len(log), least, logErr)
			}
		}
	})
	log, err := os.OpenFile(a+"/log", os.O_WRONLY|os.O_APPEND, 0)
	must(t, err)
	for range 100 {
		_, err := log.WriteString("x")
		appended.Add(1)
		must(t, errors.Join(err, os.WriteFile(a+"/next", []byte("whole\n"), 0o644), os.Rename(a+"/next", a+"/conf")))
	}
	must(t, log.Close())
	stop.Store(true) // a rename is held back while the file is open, and the next one replaces it (IN6)
	h.await("to conf")
}

// W6: the replay of one host's writes meets the dirty pages of the other's mapping.
func TestInotifyLosesNoStoreToAMapping(t *testing.T) {
	c := harness.Up(t, oneOSD)
	a, b := c.Mount(), c.Mount("-o", "inotify")
	h := inotifyOn(t, b)
	must(t, os.WriteFile(a+"/f", make([]byte, 4096), 0o644))
	h.settle(a)
	f, err := os.OpenFile(b+"/f", os.O_RDWR, 0)
	must(t, err)
	page, err := unix.Mmap(int(f.Fd()), 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	must(t, err)
	defer func() { must(t, errors.Join(unix.Munmap(page), f.Close())) }()
	for round := range byte(10) {
		sh(t, a, "echo x 1<>f; sync f")
		page[100] = round + 1
		h.await("close f")
		must(t, f.Sync())
		if data, err := os.ReadFile(a + "/f"); err != nil || data[100] != round+1 {
			t.Fatalf("store %d is lost: %v", round, err)
		}
	}
}

func TestInotifyOnAReadOnlyMount(t *testing.T) {
	c := harness.Up(t, oneOSD)
	a, b, bound := c.Mount(), c.Mount("-o", "ro,inotify"), t.TempDir()
	h := inotifyOn(t, b)
	h.settle(a)
	sh(t, a, "echo 1 >f")
	h.await("create f", "modify f", "close f")
	must(t, errors.Join(unix.Mount(b, bound, "", unix.MS_BIND, ""), unix.Mount("", bound, "", unix.MS_BIND|unix.MS_REMOUNT, "")))
	for _, dir := range []string{b, bound} {
		shellIn(t, dir, "Read-only file system", "rm -f f")
		shellIn(t, dir, "Read-only file system", "echo 2 >>f")
	}
	must(t, unix.Unmount(bound, 0))
}

// W5. The mount has no option for this.
func TestAWatchKeepsNoDeletedFile(t *testing.T) {
	c := harness.Up(t, oneOSD)
	a, b := c.Mount(), c.Mount()
	sh(t, a, "mkdir d; setfattr -n ceph.quota.max_bytes -v 3000000 d; head -c 2M /dev/zero >d/f; sync d/f")
	h := inotifyOn(t, b+"/d/f")
	must(t, os.Remove(a+"/d/f"))
	h.await("delete-self", "ignored")
	testkit.Await(t, "the file's quota is free", func() error { return os.WriteFile(a+"/d/g", make([]byte, 2<<20), 0o644) })
}

func TestInotifyServesUnchangedPrograms(t *testing.T) {
	need(t, "inotifywait")
	need(t, "node")
	c := harness.Up(t, oneOSD)
	a, b := c.Mount(), c.Mount("-o", "inotify")
	wait := hearProgram(t, exec.Command("inotifywait", "--monitor", "--recursive", "--format", "%e %f", b))
	chokidar := hearProgram(t, exec.Command("env", "NODE_PATH=/usr/share/nodejs", "node", "-e", `
		require('chokidar').watch(process.argv[1]).on('ready', () => console.log('ready'))
			.on('all', (event, name) => console.log(event, require('path').basename(name)))`, b))
	library := &heard{t: t}
	w, err := fsnotify.NewWatcher()
	must(t, err)
	defer func() { must(t, w.Close()) }()
	go func() {
		for e := range w.Events {
			library.add(e.Op.String() + " " + filepath.Base(e.Name))
		}
	}()
	wait.await("Watches established.")
	chokidar.await("ready")

	sh(t, a, "mkdir sub")
	wait.await("CREATE,ISDIR sub")
	chokidar.await("addDir sub")
	must(t, w.Add(b+"/sub"))
	testkit.Await(t, "inotifywait has added its watch", func() error {
		sh(t, a, "touch sub/probe")
		_, err := wait.take("CLOSE_WRITE,CLOSE probe")
		return err
	})
	for _, step := range [][4]string{
		{"echo 1 >f", "CLOSE_WRITE,CLOSE f", "add f", "CREATE f"},
		{"sleep .2; echo 2 >>f", "MODIFY f", "change f", "WRITE f"}, // chokidar ignores a change soon after another
		{"mv f g", "MOVED_TO g", "add g", "RENAME f"},
		{"rm g", "DELETE g", "unlink g", "REMOVE g"},
	} {
		sh(t, a+"/sub", step[0])
		for i, program := range []*heard{wait, chokidar, library} {
			program.await(step[i+1])
		}
	}
}

// IN1 and IN3. The process is killed while it replays removals of names that exist again.
func TestInotifyCatchesUpAfterGaps(t *testing.T) {
	c := harness.Up(t, oneOSD, harness.Args("--ranks", "2", "--standbys", "0"))
	a, b := c.Mount(), c.Mount("-o", "inotify,restart")
	sh(t, a, "mkdir -p top/{d,e}; touch top/d/{unsent,gone{0..5}}")
	h := inotifyOn(t, b+"/top/d")
	tree, err := notified.NewCopy(b + "/top")
	must(t, err)
	defer func() { must(t, tree.Close()) }()
	h.settle(a + "/top/d")
	crash := func() {
		h.await("delete f9")
		must(t, syscall.Kill(mountPID(t, c, b), syscall.SIGKILL))
	}
	for i, disturb := range []func(){
		func() { must(t, setPin(a+"/top/d", "1")) },
		func() { c.Restart("mds.a") },
		func() { c.Restart("mds.b") },
		func() { c.Must("mount", "--takeover", b) },
		crash,
		func() { // the export ends the subscription before the removal is sent
			must(t, errors.Join(os.Remove(a+"/top/d/unsent"), setPin(a+"/top/d", "0")))
		},
	} {
		writer := scriptOf(0, a+"/top", fmt.Sprintf(`cd "$1"; rm -f d/f*; for i in {1..200}; do echo $i >d/f$i; done
			echo 1 >e/moved; mv e/moved d; echo 2 >>d/moved; mkdir -p e/s/t; mv e/s d/s%[1]d; chmod 7%[1]d0 d; rm d/gone%[1]d`, i))
		must(t, writer.Start())
		disturb()
		must(t, writer.Wait())
		testkit.Await(t, fmt.Sprint("an equal copy in round ", i), func() error { return tree.Compare(a + "/top") })
		h.await(fmt.Sprint("delete gone", i))
		h.settle(a + "/top/d")
		sh(t, a, "test $(cat top/d/f* | wc -l) = 200")
	}
}

// A remount with ro makes every replay fail.
func TestHealthReportsWatchesThatMissChanges(t *testing.T) {
	c := harness.Up(t, oneOSD)
	a, b := c.Mount(), c.Mount("-o", "inotify")
	awaitWarning := func(want bool) {
		testkit.Await(t, fmt.Sprint("WATCH_SUSPENDED to be ", want), func() error {
			out, err := c.Run("health")
			if !strings.Contains(out, "POOL_SIZE_ONE") || strings.Contains(out, "WATCH_SUSPENDED") != want {
				return errors.Join(errors.New(out), err)
			}
			return nil
		})
	}
	h := inotifyOn(t, b)
	h.settle(a)
	testkit.Await(t, "a remount", func() error { return unix.Mount("", b, "", unix.MS_REMOUNT|unix.MS_RDONLY, "") })
	sh(t, a, "mkdir missed")
	awaitWarning(true)

	must(t, unix.Mount("", b, "", unix.MS_REMOUNT, ""))
	h.await("create missed/")
	awaitWarning(false)
}
