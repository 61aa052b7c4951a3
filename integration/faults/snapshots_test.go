package faults

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/internal/sys"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// chainFiles take the numbers in turn. Each is changed in another way.
var chainFiles = [...]string{"overwritten", "far/inline", "replaced", "far/moved-out"}

// chain has two hosts write rising numbers, each once the one before it is written, while snapshots are
// taken. The rules SN1 to SN9 are those of docs/internals/snapshots.md.
type chain struct {
	next  atomic.Uint64
	taken int
	kept  []*chainSnapshot
}

type chainSnapshot struct {
	path        string
	first, last uint64                  // bounds of its highest number
	numbers     [len(chainFiles)]uint64 // as first read; 0: missing or empty
}

func newChain(c *client) *chain {
	ch := &chain{}
	must(c.t, errors.Join(c.mkdir("chain"), c.mkdir("chain/far")))
	for n := range uint64(len(chainFiles)) {
		must(c.t, ch.writer(c, n%2)(nil))
	}
	return ch
}

func startChain(cl *cluster, w *workload) *chain {
	c := cl.clients[0]
	ch := newChain(c)
	cl.Pin(c.Client, "chain/far", cl.Ranks-1)
	for i, writer := range cl.clients {
		w.add("chain", writer, ch.writer(writer, uint64(i)))
	}
	w.add("snapshots", c, ch.snapshotter(c))
	return ch
}

func (ch *chain) writer(c *client, parity uint64) step {
	return func(*rand.Rand) (err error) {
		n := ch.next.Load()
		if n%2 != parity {
			return nil
		}
		name, data := "chain/"+chainFiles[n%4], bytes.Repeat(encode(n), 1024)
		switch path.Base(name) {
		case "overwritten":
			err = c.put(name, data)
		case "inline":
			err = c.put(name, encode(n))
		case "replaced":
			if err = c.put(name+".new", data); err == nil {
				err = c.rename(name+".new", name)
			}
		default:
			if err = c.rename(name, "outside"); err == nil || errors.Is(err, unix.ENOENT) {
				err = cmp.Or(c.put("outside", encode(math.MaxUint64)), c.put(name, data))
			}
		}
		if err = cmp.Or(err, c.syncDir(path.Dir(name))); err == nil {
			ch.next.Add(1)
		}
		return err
	}
}

// check wants one instant of the call (SN1, SN6), and the same one each time (SN2 to SN5).
func (s *chainSnapshot) check(c *client) error {
	var got [len(chainFiles)]uint64
	for i, name := range chainFiles {
		data, err := c.get(s.path+"/"+name, 8)
		if err != nil && !errors.Is(err, unix.ENOENT) {
			return err
		} else if len(data) == 8 {
			got[i] = binary.BigEndian.Uint64(data)
		}
	}
	if s.numbers = cmp.Or(s.numbers, got); got != s.numbers {
		return violated("%s has changed from %v to %v", s.path, s.numbers, got)
	}
	newest := slices.Max(got[:])
	for age := range uint64(4) {
		n := newest - age
		beingMoved := age == 3 && n%4 == 3 && got[3] == 0
		if got[n%4] != n && !beingMoved || newest < s.first || newest > s.last {
			return violated("%s has %v, and was taken between %d and %d", s.path, got, s.first, s.last)
		}
	}
	return nil
}

// errSnapshotGaveUp is right if a writer in the tree was evicted meanwhile.
var errSnapshotGaveUp = errors.New("a snapshot gave up")

func (ch *chain) snapshotter(c *client) step {
	const kept = 20
	return func(rng *rand.Rand) error {
		time.Sleep(200 * time.Millisecond)
		ch.taken++
		s := &chainSnapshot{path: fmt.Sprint("chain/.snap/", ch.taken), first: ch.next.Load() - 1}
		if err := c.mkdir(s.path); errors.Is(err, unix.EBUSY) {
			return errors.Join(errSnapshotGaveUp, err)
		} else if err != nil {
			return err
		}
		s.last, ch.kept = ch.next.Load(), append(ch.kept, s)
		i := rng.IntN(len(ch.kept))
		old := ch.kept[i]
		if err := errors.Join(s.check(c), old.check(c)); err != nil || len(ch.kept) <= kept {
			return err
		}
		ch.kept = slices.Delete(ch.kept, i, i+1)
		return c.do(sys.Call{Verb: sys.Rmdir, Path: old.path})
	}
}

// finish compares the diffs with what was read (SN9), and deletes all snapshots for the last fsck (SN7).
func (ch *chain) finish(cl *cluster, c *client) {
	for i, s := range ch.kept {
		must(c.t, s.check(c))
		before := ch.kept[max(0, i-1)]
		diff := c.Must("capstan snap diff mnt/" + before.path + " mnt/" + s.path)
		for j, name := range chainFiles {
			if s.numbers[j] != before.numbers[j] && !strings.Contains(diff+"\n", name+"\n") {
				c.t.Errorf("the diff of %s and %s misses %s:\n%s", before.path, s.path, name, diff)
			}
		}
	}
	cl.Admin.Must("capstan fsck")
	c.Must("rmdir mnt/chain/.snap/*")
	testkit.Await(c.t, "the trim", func() error {
		if left := cl.Admin.Must("capstan snap ls"); strings.Contains(left, "/.snap/") {
			return fmt.Errorf("snapshots are not trimmed:\n%s", left)
		}
		return nil
	})
	c.t.Logf("verified %d snapshots of %d dependent writes", ch.taken, ch.next.Load())
}
