package integration

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/objecter"
	"github.com/capstan-fs/capstan/wire"
)

// bulkPool is a pool of many small objects. Each has its name in an xattr. Only every 16th has it as
// data too, because a block for each replica of a million objects would take 12 GB.
type bulkPool struct {
	client  *objecter.Objecter
	id      uint32
	objects int
}

// each sends one request for every object, many at a time.
func (p bulkPool) each(t *testing.T, ops func(name, data []byte) []wire.ObjOp, check func(objecter.Result, []byte, []byte) bool) {
	t.Helper()
	const workers = 64
	group, ctx := errgroup.WithContext(t.Context())
	for first := range workers {
		group.Go(func() error {
			for i := first; i < p.objects; i += workers {
				name := fmt.Appendf(nil, "object%d", i)
				var data []byte
				if i%16 == 0 {
					data = name
				}
				r, err := p.client.Do(ctx, wire.ObjectID{Pool: p.id, Name: string(name)}, ops(name, data), objecter.Options{})
				if err != nil {
					return fmt.Errorf("%s: %w", name, err)
				}
				if r.Errno != 0 || !check(r, name, data) {
					return fmt.Errorf("%s: wrong result %+v", name, r)
				}
			}
			return nil
		})
	}
	must(t, group.Wait())
}

func (p bulkPool) fill(t *testing.T) {
	p.each(t, func(name, data []byte) []wire.ObjOp {
		return []wire.ObjOp{{Kind: wire.ObjWriteFull, Data: data}, {Kind: wire.ObjSetXattr, Key: "name", Data: name}}
	}, func(objecter.Result, []byte, []byte) bool { return true })
}

func (p bulkPool) verify(t *testing.T) {
	p.each(t, func(_, _ []byte) []wire.ObjOp {
		return []wire.ObjOp{{Kind: wire.ObjRead, Len: 100}, {Kind: wire.ObjGetXattr, Key: "name"}}
	}, func(r objecter.Result, name, data []byte) bool {
		return bytes.Equal(r.Ops[0].Data, data) && bytes.Equal(r.Ops[1].Data, name)
	})
}

// failureWatch collects the OSDs that go down or boot again, except once for each kill by the test.
type failureWatch struct {
	mu        sync.Mutex
	boots     map[wire.OSDID]wire.Epoch
	killed    map[wire.OSDID]bool
	unplanned map[wire.OSDID]wire.Epoch
}

func (w *failureWatch) onMaps(m *clustermap.OSDMap, _ *clustermap.FSMap) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for id, osd := range m.OSDs {
		if boot, seen := w.boots[id]; seen && !w.killed[id] && (!osd.Up || osd.BootEpoch != boot) {
			w.unplanned[id] = cmp.Or(w.unplanned[id], m.Epoch)
		}
		if osd.Up && osd.BootEpoch != w.boots[id] {
			w.boots[id], w.killed[id] = osd.BootEpoch, false
		}
	}
}

// pacedLoad writes, syncs and renames files until stop is called, which checks them through a new
// mount. Any error fails the test.
func pacedLoad(t *testing.T, c *harness.Cluster) (stop func()) {
	dir := mkdir(t, filepath.Join(c.Mount(), "load"))
	written, done := &ledger{want: map[string][]byte{}}, make(chan struct{})
	var writer errgroup.Group
	var longest time.Duration
	writer.Go(func() error {
		for i := 0; ; i++ {
			select {
			case <-done:
				return nil
			case <-time.After(50 * time.Millisecond):
			}
			began, name := time.Now(), strconv.Itoa(i)
			content := bytes.Repeat([]byte(name+" "), 1+i*131%8000)
			if err := durable(dir, "new", content); err != nil {
				return err
			}
			if err := os.Rename(filepath.Join(dir, "new"), filepath.Join(dir, name)); err != nil {
				return err
			}
			written.want[name], longest = content, max(longest, time.Since(began))
		}
	})
	halt := sync.OnceValue(func() error { close(done); return writer.Wait() })
	t.Cleanup(func() { must(t, halt()) })
	return func() {
		must(t, cmp.Or(halt(), syncDir(dir)))
		t.Logf("the slowest file took %v", longest.Round(time.Millisecond))
		written.check(t, filepath.Join(c.Mount(), "load"))
	}
}

// Twelve OSDs in three racks of two servers get a seventh server, split their pools and lose a rack.
func TestRacksGrowSplitAndFailUnderLoad(t *testing.T) {
	if !long() {
		t.Skip("make real, or make scale-racks")
	}
	objects, err := strconv.Atoi(cmp.Or(os.Getenv("OBJECTS"), "20000"))
	must(t, err)
	limit := 5*time.Minute + time.Duration(objects)*3*time.Millisecond
	c := harness.Up(t, harness.Limit(limit), harness.Args("--osds", "12", "--osd-size", "2GiB"))
	place := func(osd int) {
		c.Must("osd", "crush", "move", strconv.Itoa(osd), fmt.Sprint("rack=rack", osd/2%3), fmt.Sprint("host=server", osd/2))
	}
	for osd := range 12 {
		place(osd)
	}
	c.Must("pool", "create", "bulk", "size=3", "pg_num=16")
	mons, client, id := dialPool(t, c, "bulk")
	pool := bulkPool{client, id, objects}
	watch := failureWatch{boots: map[wire.OSDID]wire.Epoch{}, killed: map[wire.OSDID]bool{}, unplanned: map[wire.OSDID]wire.Epoch{}}
	mons.OnMaps(watch.onMaps)
	step := func(name string, do func()) {
		began := time.Now()
		do()
		t.Logf("%s: %v", name, time.Since(began).Round(time.Second))
	}
	settle := func() {
		for _, members := range settledPGs(t, c) {
			racks := map[int]bool{}
			for _, osd := range members {
				racks[osd/2%3] = true
			}
			if len(racks) != 3 {
				t.Fatalf("a PG is on %v, not in three racks", members)
			}
		}
	}
	settle()
	step("fill", func() { pool.fill(t) })

	stopLoad := pacedLoad(t, c)
	step("add a server", func() {
		for osd := 12; osd < 14; osd++ {
			c.Must("osd", "add", "--dir", c.Dir)
			testkit.Await(t, "the new OSD is up", func() bool { return mons.OSDMap().OSDs[wire.OSDID(osd)].Up })
			place(osd)
		}
		settle()
	})
	step("split", func() {
		for _, name := range []string{"bulk", "data", "meta"} {
			c.Must("pool", "set", name, "pg_num", "32")
			settle()
		}
	})
	step("lose a rack and read every object", func() {
		var rack []string
		watch.mu.Lock()
		for _, osd := range []wire.OSDID{2, 3, 8, 9} {
			watch.killed[osd], rack = true, append(rack, fmt.Sprintf("osd.%d", osd))
		}
		watch.mu.Unlock()
		c.Kill(rack...)
		pool.verify(t)
	})
	step("the rack returns", func() {
		c.Start()
		c.AwaitClean()
		settle()
	})
	stopLoad()

	watch.mu.Lock()
	defer watch.mu.Unlock()
	for osd, epoch := range watch.unplanned {
		t.Errorf("osd.%d failed in epoch %d", osd, epoch)
	}
}
