package integration

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/internal/site"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// The mapping is larger than dirty_max, so the mount cannot tell which of its bytes have changed.
func TestLateMountKeepsItsMappingAndItsLock(t *testing.T) {
	const size = 32 << 20
	c := harness.Up(t, harness.Args("--osds", "1", "--session-validity", "3s", "--revoke-deadline", "2s"))
	late, other := c.Mount("--dirty-max", "8MiB"), c.Mount()
	must(t, os.WriteFile(late+"/f", bytes.Repeat([]byte("o"), size), 0o644))
	c.Must("sync", late)
	// In another process, because each child of this one would write the pages back when it starts.
	program := exec.Command(harness.Need(t, "python3"), "-uc", `
import fcntl, mmap, sys
f = open(sys.argv[1], "r+b")
fcntl.flock(f, fcntl.LOCK_EX)
m = mmap.mmap(f.fileno(), 0)
m[:]
print("read")
input()
m[:3] = b"new"
m.flush()
print("flushed")
input()`, late+"/f")
	program.Stderr = os.Stderr
	input, err := program.StdinPipe()
	must(t, err)
	output, err := program.StdoutPipe()
	must(t, errors.Join(err, program.Start()))
	lines := bufio.NewScanner(output)
	await := func(want string) {
		if !lines.Scan() || lines.Text() != want {
			t.Fatalf("the program has not %s: %v", want, program.Wait())
		}
	}
	await("read")

	pid := server(t, c, late)
	stopProcess(t, pid)
	c.Restart("mds.a")
	must(t, os.Mkdir(other+"/after", 0o755))
	must(t, syscall.Kill(pid, syscall.SIGCONT))
	_, err = os.Stat(late + "/after")
	must(t, err)
	if events := c.Must("events", "--conf", c.Conf(), "--kind", "client"); !strings.Contains(events, "did not reconnect") {
		t.Errorf("the mount was not late:\n%s", events)
	}

	_, err = fmt.Fprintln(input)
	must(t, err)
	await("flushed")
	f, err := os.Open(other + "/f")
	must(t, err)
	got := make([]byte, 4)
	_, err = f.Read(got)
	if locked := syscall.Flock(int(f.Fd()), syscall.LOCK_SH|syscall.LOCK_NB); string(got) != "newo" || !errors.Is(locked, syscall.EAGAIN) {
		t.Errorf("another host reads %q (%v), and its flock gives %v", got, err, locked)
	}
	_, err = fmt.Fprintln(input)
	must(t, errors.Join(err, program.Wait(), f.Close()))
}

func TestReaderWaitsForAWriterThatCannotReachAnOSD(t *testing.T) {
	c := site.New(t, site.Options{Limit: 6 * time.Minute})
	writer := c.AddClient("capstan", "")
	reader := c.AddClient("capstan", "")
	writer.Must(syncedWrites)
	_, holder := c.Roles()
	far := c.Servers[(slices.Index(c.Servers, holder)+1)%len(c.Servers)]
	dropPackets(writer.Node, "ip saddr "+far.IP)
	writer.Must("bash -c 'for i in {1..30}; do head -c 64k /dev/zero >mnt/new$i & done; wait; touch ended' &")
	reader.Must("bash -c 'until test $(cat mnt/new* | wc -c) = $((30 * 65536)); do sleep 1; done; touch ended' &")
	named := regexp.MustCompile(`CLIENT_BLOCKED.*` + writer.Name + `.* no answer from osd\.\d`)
	testkit.Await(t, "health to name the mount and the OSD", func() bool {
		out, err := holder.Run("capstan health")
		return err != nil && named.MatchString(out)
	})
	time.Sleep(10 * time.Second) // the revoke's deadline
	dropPackets(writer.Node)
	for _, client := range c.Clients {
		timedStep(t, "the programs", client, "until test -e ended; do sleep .1; done")
	}
	wantNoEviction(t, c)
}
