package integration

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/internal/filetree"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// The large directory has several pages, and the files are inline, in objects, and linked.
const (
	softwareTree = `mkdir a1 a2 a3 a4 a5 a6 large lib lib/empty lib/sub
		for i in $(seq 300); do echo $i >large/$i; done
		for f in append truncate chmod xattr link rename unlink replace sub/f; do echo $f >lib/$f; done
		seq 9000 >lib/overwrite; seq 9000 >lib/open; echo linked >lib/linked; ln lib/linked large/; ln -s sub lib/symlink`
	softwareUpdate = `cd lib; echo more >>append; truncate -s 2 truncate; chmod 600 chmod; setfattr -n user.a -v b xattr
		echo new | dd of=overwrite conv=notrunc status=none; echo more >>linked; chmod 700 sub; echo new >../large/new
		ln link link2; mv rename replace; rm unlink open ../large/7; rmdir empty; ln -sfn other symlink; mv sub ../a1`
)

// readStorm is a cluster whose rank 0 counts as busy at the least load.
type readStorm struct {
	*harness.Cluster
	t                     *testing.T
	holders               map[int]string
	writer, reader, model string
}

func (s *readStorm) counter(rank int, series string) int {
	match := regexp.MustCompile(`(?m)^capstan_mds_replica_` + series + `.* (\d+)$`).FindStringSubmatch(s.Must("metrics", s.holders[rank]))
	if match == nil {
		s.t.Fatalf("rank %d has no metric %s", rank, series)
	}
	n, err := strconv.Atoi(match[1])
	must(s.t, err)
	return n
}

// change runs a script on a mount and on the local model.
func (s *readStorm) change(mount, script string) {
	for _, top := range []string{mount, s.model} {
		if out, err := exec.Command("sh", "-ec", `mkdir -p "$0"; cd "$0"; `+script, top+"/sw").CombinedOutput(); err != nil {
			s.t.Fatalf("%s: %v: %s", top, err, out)
		}
	}
}

func (s *readStorm) compare(mount string) {
	s.t.Helper()
	got, err := filetree.Read(mount + "/sw")
	must(s.t, err)
	want, err := filetree.Read(s.model + "/sw")
	must(s.t, err)
	if diffs := filetree.Diff(got, want); len(diffs) > 0 {
		s.t.Fatalf("%s differs from the model: %v", mount, diffs)
	}
}

// borrow makes new readers until rank 1 has served one.
func (s *readStorm) borrow() {
	var stop atomic.Bool
	var load sync.WaitGroup
	defer load.Wait()
	defer stop.Store(true)
	load.Go(func() {
		for !stop.Load() {
			if _, err := unix.Getxattr(s.writer, "ceph.dir.pin", nil); err != nil {
				s.t.Error(err)
				return
			}
		}
	})
	const answered = `reads_total\{.*"answered"`
	testkit.Await(s.t, "a reader that rank 1 serves", func() error {
		before := s.counter(1, answered)
		s.reader = s.Mount("-o", "restart")
		s.compare(s.reader)
		if n := s.counter(1, answered) - before; n < 4 {
			s.Unmount(s.reader)
			return fmt.Errorf("it has answered %d reads", n)
		}
		return nil
	})
}

// Whatever happens between a read from a replica and a change, the reader sees the change at once, and
// keeps the file that it has open.
func TestReadReplicasStayCoherent(t *testing.T) {
	t.Parallel()
	harness.NeedMount(t)
	harness.Need(t, "setfattr")
	for name, between := range map[string]func(*readStorm){
		"snapshot and quota": func(s *readStorm) {
			must(s.t, os.Mkdir(s.writer+"/sw/.snap/before", 0o755))
			must(s.t, unix.Setxattr(s.writer+"/sw", "ceph.quota.max_files", []byte("1000"), 0))
		},
		"the reader writes": func(s *readStorm) { s.writer, s.reader = s.reader, s.writer },
		"failover":          func(s *readStorm) { s.Kill(s.holders[0]) },
		"takeover":          func(s *readStorm) { s.Must("mount", "--takeover", s.reader) },
		"export":            func(s *readStorm) { must(s.t, unix.Setxattr(s.writer+"/sw", "ceph.dir.pin", []byte("1"), 0)) },
		"fewer ranks": func(s *readStorm) {
			s.Must("fs", "set", "ranks", "1")
			awaitHolders(s.t, s.Cluster, 1, 2)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := harness.Up(t, harness.Args("--ranks", "2", "--standbys", "1", "--mds-balance-min-load", "1"))
			s := &readStorm{Cluster: c, t: t, holders: awaitHolders(t, c, 2, 1), writer: c.Mount(), model: t.TempDir()}
			must(t, os.Mkdir(s.writer+"/sw", 0o755))
			must(t, unix.Setxattr(s.writer+"/sw", "ceph.dir.pin", []byte("0"), 0))
			s.change(s.writer, softwareTree)
			s.Must("sync", s.writer)
			s.borrow()
			want, err := os.ReadFile(s.model + "/sw/lib/open")
			must(t, err)
			open, err := os.Open(s.reader + "/sw/lib/open")
			must(t, err)
			defer func() { must(t, open.Close()) }()

			between(s)
			s.change(s.writer, softwareUpdate)
			s.compare(s.reader)
			s.compare(s.writer)
			s.compare(c.Mount())
			must(t, unix.Fadvise(int(open.Fd()), 0, 0, unix.FADV_DONTNEED))
			if got, err := io.ReadAll(open); err != nil || string(got) != string(want) {
				t.Errorf("the deleted file has %d of %d bytes: %v", len(got), len(want), err)
			}
		})
	}
}
