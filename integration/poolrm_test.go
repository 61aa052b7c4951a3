package integration

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/monc"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/objecter"
	"github.com/capstan-fs/capstan/wire"
)

// A pool is removed while an OSD is away; the others die in the middle of deleting it, and the monitor too. In
// the end every OSD, the one that comes back included, has the room again.
func TestAPoolIsRemoved(t *testing.T) {
	c := harness.Up(t)
	c.Must("pool", "create", "scratch", "size=3", "pg_num=4")
	const objects, size = 600, 64 << 10
	o := fillPool(t, c, "scratch", objects, size)
	for _, x := range []struct{ name, want string }{{"data", "has the data of the file system"}, {"meta", "has the metadata of the file system"}, {"nobody", "no pool"}, {"scratch", "--yes does it"}} {
		args := []string{"pool", "rm", x.name, "--yes"}
		if x.name == "scratch" {
			args = args[:3]
		}
		if out, err := c.Run(args...); err == nil || !strings.Contains(out, x.want) {
			t.Errorf("%v: %v\n%s", args, err, out)
		}
	}
	testkit.Await(t, "the OSDs say what they hold", func() bool { return dfOf(t, c).least() > objects*size })
	// The used bytes include overhead, so they may suffice in a report that lacks the last objects.
	saysEventually(t, c, []string{fmt.Sprint(objects, " objects")}, "pool", "rm", "scratch")
	c.Kill("osd.1")
	c.Must("osd", "down", "1")
	if out := c.Must("pool", "rm", "scratch", "--yes"); !strings.Contains(out, fmt.Sprint(objects, " objects")) {
		t.Errorf("it says %s", out)
	}
	c.Kill("osd.0", "osd.2", "mon.a")
	c.Start() // all of them, osd.1 too
	testkit.Await(t, "all room is free again", func() bool {
		rows := dfOf(t, c)
		return len(rows) == 3 && rows.most() < objects*size/4 && rows.gone() == 0
	})
	if out := c.Must("pool", "ls"); strings.Contains(out, "scratch") {
		t.Error(out)
	}
	if err := o(); !errors.Is(err, objecter.ErrPoolGone) {
		t.Errorf("a write to it: %v", err)
	}
	c.Must("pool", "create", "scratch", "size=3", "pg_num=4") // another one of that name
	c.AwaitClean()
}

// dialPool connects to the monitors and OSDs, and returns the id of a pool.
func dialPool(t *testing.T, c *harness.Cluster, name string) (*monc.Client, *objecter.Objecter, uint32) {
	t.Helper()
	cfg, err := conf.Load(c.Conf())
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), testkit.TimeLeft(t))
	t.Cleanup(cancel)
	self := msgr.Peer{Instance: wire.Instance{Kind: wire.KindTool, Nonce: 4712}, Cluster: cfg.Cluster}
	mons, err := monc.Dial(ctx, monc.Config{Net: c.Network(), Addrs: cfg.MonAddrs, Self: self, Log: zerolog.Nop()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { mons.Close() })
	obj := objecter.New(objecter.Config{Net: c.Network(), Maps: mons, Self: self, Log: zerolog.Nop()})
	t.Cleanup(obj.Close)
	id := uint32(0)
	testkit.Await(t, "the new pool is in the map", func() bool {
		for _, p := range mons.OSDMap().Pools {
			if p.Name == name {
				id = p.ID
			}
		}
		return id != 0
	})
	return mons, obj, id
}

// fillPool writes objects, and returns what writes another one.
func fillPool(t *testing.T, c *harness.Cluster, name string, objects, size int) func() error {
	t.Helper()
	_, obj, id := dialPool(t, c, name)
	ctx, cancel := context.WithTimeout(context.Background(), testkit.TimeLeft(t))
	t.Cleanup(cancel)
	put := func(i int) error {
		r, err := obj.Do(ctx, wire.ObjectID{Pool: id, Name: fmt.Sprint("o", i)}, []wire.ObjOp{{Kind: wire.ObjWriteFull, Data: make([]byte, size)}}, objecter.Options{})
		if err == nil && r.Errno != 0 {
			err = fmt.Errorf("errno %d", r.Errno)
		}
		return err
	}
	for i := range objects {
		if err := put(i); err != nil {
			t.Fatal(err)
		}
	}
	return func() error { return put(objects) }
}

// dfRows are of `osd df`.
type dfRows []struct{ Used, Gone uint64 }

func dfOf(t *testing.T, c *harness.Cluster) (rows dfRows) {
	t.Helper()
	if out := c.Must("osd", "df", "--json"); json.Unmarshal([]byte(out), &rows) != nil {
		t.Fatal(out)
	}
	return rows
}

func (rows dfRows) least() (n uint64) {
	n = 1 << 62
	for _, r := range rows {
		n = min(n, r.Used)
	}
	return n
}

func (rows dfRows) most() (n uint64) {
	for _, r := range rows {
		n = max(n, r.Used)
	}
	return n
}

func (rows dfRows) gone() (n uint64) {
	for _, r := range rows {
		n += r.Gone
	}
	return n
}
