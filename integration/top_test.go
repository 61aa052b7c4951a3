package integration

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/internal/printed"
	"github.com/capstan-fs/capstan/integration/leash"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// A name with markup, terminal commands, a direction override and a byte that is not UTF-8, and how
// tools must show it.
const (
	hostileName = "<img src=x onerror=alert(1)>\x1b[2J\n\u009b\u202e\xff"
	hostileText = `<img src=x onerror=alert(1)>\x1b[2J\n\u009b\u202e\xff`
)

// keepRunning starts a command in a process group of its own. Stop, or the end of the test, kills it.
func keepRunning(t *testing.T, cmd *exec.Cmd) (stop func()) {
	t.Helper()
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Setpgid = true
	must(t, cmd.Start())
	stop = func() {
		if cmd.ProcessState == nil {
			must(t, syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL))
			if err := cmd.Wait(); cmd.ProcessState == nil {
				t.Error(err)
			}
		}
	}
	t.Cleanup(stop)
	return stop
}

// scriptOf is a bash script of a user. Its $1 is dir.
func scriptOf(uid uint32, dir, script string) *exec.Cmd {
	cmd := exec.Command("bash", "-ec", script, "bash", dir)
	cmd.Dir, cmd.Stderr = "/", os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uid, Gid: uid}}
	return cmd
}

func mkdirsForAll(t *testing.T, mnt string, dirs ...string) {
	t.Helper()
	for _, dir := range dirs {
		must(t, os.MkdirAll(filepath.Join(mnt, dir), 0o755))
		must(t, os.Chmod(filepath.Join(mnt, dir), 0o777))
	}
}

// topTotals adds up the reports of `capstan top --json`, by "uid mountpoint path".
type topTotals struct {
	t      *testing.T
	lines  *bufio.Scanner
	totals map[string]map[string]float64
	notes  string
}

func watchTop(t *testing.T, c *harness.Cluster, args ...string) *topTotals {
	cmd := exec.Command(harness.Binary(t), append([]string{"top", "--conf", c.Conf(), "--json", "--count", "0", "--interval", "1s",
		"--rows", "0", "--by", "user,client,dir"}, args...)...)
	out, err := cmd.StdoutPipe()
	must(t, err)
	cmd.Stderr = os.Stderr
	keepRunning(t, cmd)
	w := &topTotals{t: t, lines: bufio.NewScanner(out), totals: map[string]map[string]float64{}}
	w.next()
	return w
}

func (w *topTotals) next() {
	var frame printed.Frame
	if !w.lines.Scan() || strings.ContainsAny(w.lines.Text(), "\x1b\u009b\u202e") {
		w.t.Fatalf("top has ended, or printed a control character: %q", w.lines.Text())
	}
	must(w.t, json.Unmarshal(w.lines.Bytes(), &frame))
	w.notes = strings.Join(frame.Notes, "\n")
	for _, r := range frame.Tables[0].Rows {
		_, mnt, _ := strings.Cut(r.Host, ":")
		key := fmt.Sprint(r.UID, " ", mnt, " ", r.Path)
		if w.totals[key] == nil {
			w.totals[key] = map[string]float64{}
		}
		r.ByOp["read"], r.ByOp["write"], r.ByOp["waited"] = r.Read, r.Write, r.Waiting
		for what, rate := range r.ByOp {
			w.totals[key][what] += rate * frame.Seconds
		}
	}
}

// reach reads reports until a total is at least n, and returns it.
func (w *topTotals) reach(key, what string, n float64) float64 {
	w.t.Helper()
	for ; math.Round(w.totals[key][what]) < n; w.next() {
		if testkit.TimeLeft(w.t) <= 0 {
			leash.Timeoutf(w.t, "%s of %q does not reach %v: %v", what, key, n, w.totals)
		}
	}
	return math.Round(w.totals[key][what])
}

func TestTopCountsWhatJobsDo(t *testing.T) {
	need(t, "flock")
	c := harness.Up(t, harness.Secure(), harness.Args("--ranks", "1"))
	a, b := c.Mount("-o", "allow_other"), c.Mount("-o", "allow_other")
	mkdirsForAll(t, a, "scratch/small", "scratch/"+hostileName, "home")
	all, scratch := watchTop(t, c), watchTop(t, c, filepath.Join(b, "scratch"))

	must(t, scriptOf(1001, a+"/scratch/small", `for i in {1..300}; do echo 123456789 >"$1/$i"; done`).Run())
	must(t, scriptOf(1002, a+"/scratch/"+hostileName, `dd if=/dev/zero of="$1/big" bs=1M count=8 status=none`).Run())
	must(t, scriptOf(1003, b+"/scratch/"+hostileName, `dd if="$1/big" of=/dev/null bs=1M count=5 iflag=direct status=none`).Run())
	keepRunning(t, scriptOf(1004, a+"/home", `umask 0; flock "$1/lock" sh -c ': >"$0/held"; exec sleep 600' "$1"`))
	keepRunning(t, scriptOf(1005, b+"/home", `until [ -e "$1/held" ]; do sleep 0.1; done; flock "$1/lock" true`))

	all.reach("1005 "+b+" /home", "waited", 2)
	hostile := " /scratch/" + strings.ReplaceAll(hostileName, "\xff", `\xff`)
	for _, w := range []*topTotals{all, scratch} {
		for _, want := range []struct {
			key, what string
			n         float64
		}{
			{"1001 " + a + " /scratch/small", "create", 300},
			{"1001 " + a + " /scratch/small", "write", 3000},
			{"1002 " + a + hostile, "write", 8 << 20},
			{"1003 " + b + hostile, "read", 5 << 20},
		} {
			if got := w.reach(want.key, want.what, want.n); got != want.n {
				t.Errorf("%s of %q: %v, want %v", want.what, want.key, got, want.n)
			}
		}
	}
	scratch.next()
	if scratch.totals["1005 "+b+" /home"] != nil {
		t.Errorf("top of /scratch shows /home: %v", scratch.totals)
	}

	key := createKey(c, "node")
	for want, args := range map[string][]string{
		"needs an admin key":   {"top", "--conf", key},
		"this needs an admin":  {"dashboard", "--conf", key, "--listen", "127.0.0.1:0"},
		"may not send":         {"daemon", "mds.a", "top", "--conf", key},
		"is not a directory":   {"top", a + "/home/lock"},
		`cannot group by "os"`: {"top", "--by", "user,os"},
		"steps of 1s":          {"top", "--interval", "10ms"},
	} {
		if out, err := c.Run(args...); err == nil || !strings.Contains(out, want) {
			t.Errorf("%v: %v, %q; want %q", args, err, out, want)
		}
	}
}

// The screen outlasts its rank, shows names as text, and leaves the terminal as it was.
func TestTopInATerminal(t *testing.T) {
	c := harness.Up(t, harness.Args("--ranks", "1"))
	mnt := c.Mount()
	mkdirsForAll(t, mnt, hostileName)
	keepRunning(t, scriptOf(0, mnt+"/"+hostileName, `while :; do echo x >>"$1/log"; sleep 0.1; done`))

	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	must(t, err)
	must(t, unix.IoctlSetPointerInt(int(master.Fd()), unix.TIOCSPTLCK, 0))
	must(t, unix.IoctlSetWinsize(int(master.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Row: 30, Col: 200}))
	n, err := unix.IoctlGetInt(int(master.Fd()), unix.TIOCGPTN)
	must(t, err)
	tty, err := os.OpenFile(fmt.Sprint("/dev/pts/", n), os.O_RDWR|unix.O_NOCTTY, 0)
	must(t, err)
	defer func() { must(t, errors.Join(tty.Close(), master.Close())) }()
	shellMode, err := unix.IoctlGetTermios(int(tty.Fd()), unix.TCGETS)
	must(t, err)
	cmd := exec.Command(harness.Binary(t), "top", "--conf", c.Conf(), "--interval", "1s")
	cmd.Stdin, cmd.Stdout, cmd.Stderr = tty, tty, tty
	keepRunning(t, cmd)
	screen := bufio.NewScanner(master)
	await := func(text string) {
		for screen.Scan() && !strings.Contains(screen.Text(), text) {
		}
		must(t, screen.Err())
		if strings.ContainsAny(screen.Text(), "\u009b\u202e") || strings.Contains(screen.Text(), "\x1b[2J") {
			t.Errorf("a name has reached the terminal: %q", screen.Text())
		}
	}
	await(hostileText)
	c.Kill("mds.a")
	await("no figures; trying again")
	c.Start()
	await(hostileText)
	// What a shell does at Ctrl-Z and fg.
	must(t, errors.Join(cmd.Process.Signal(unix.SIGSTOP), unix.IoctlSetTermios(int(tty.Fd()), unix.TCSETS, shellMode),
		cmd.Process.Signal(unix.SIGCONT)))
	testkit.Await(t, "keys need no Enter after fg", func() bool {
		await("sorted by load") // the terminal may hold any number of earlier frames
		mode, err := unix.IoctlGetTermios(int(tty.Fd()), unix.TCGETS)
		must(t, err)
		return mode.Lflag&unix.ICANON == 0
	})
	_, err = io.WriteString(master, "b")
	must(t, err)
	await("sorted by bytes")
	_, err = io.WriteString(master, "q")
	must(t, err)
	must(t, cmd.Wait())
	if mode, err := unix.IoctlGetTermios(int(tty.Fd()), unix.TCGETS); err != nil || mode.Lflag&unix.ECHO == 0 {
		t.Errorf("the terminal is left without echo: %v", err)
	}
}

func TestTopWithAReleasedRankAndMount(t *testing.T) {
	c := harness.Up(t, harness.WithBinary(harness.ReleaseBinary(t)), harness.Args("--ranks", "1"))
	old := c.Mount()
	c.UseBinary(harness.Binary(t))
	if out, err := c.Run("top"); err == nil || !strings.Contains(out, "rank 0 runs version 0.1.0, which counts nothing") {
		t.Errorf("%v: %s", err, out)
	}
	c.Kill("mds.a")
	c.Start()
	must(t, os.Mkdir(old+"/d", 0o755))
	w := watchTop(t, c)
	must(t, durable(old+"/d", "f", []byte("x")))
	w.reach("0 "+old+" /d", "create", 1)
	if !strings.Contains(w.notes, "version 0.1.0 report no bytes: 1") {
		t.Errorf("notes: %q", w.notes)
	}
}
