package integration

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/wire"
)

const (
	dirLayout, fileLayout = wire.DirLayoutXattr, wire.FileLayoutXattr

	defaultLayout = "stripe_unit=4194304 stripe_count=1 object_size=4194304 pool=data"
	stripedLayout = "stripe_unit=65536 stripe_count=3 object_size=262144 pool=fast"
)

func setLayout(path, xattr, value string) error { return unix.Setxattr(path, xattr, []byte(value), 0) }

func addFastPool(c *harness.Cluster) {
	c.Must("pool", "create", "fast", "pg_num=4")
	c.Must("fs", "add-data-pool", "fast")
}

func layoutOf(path, xattr string) string {
	value := make([]byte, 256)
	n, err := unix.Getxattr(path, xattr, value)
	if err != nil {
		return err.Error()
	}
	return string(value[:n])
}

func wantLayout(t *testing.T, path, xattr, want string) {
	t.Helper()
	if got := layoutOf(path, xattr); !strings.Contains(got, want) {
		t.Errorf("%s of %s is %q, want %q", xattr, path, got, want)
	}
}

// wantNewFiles creates enough files for the client to create the later ones by itself.
func wantNewFiles(t *testing.T, dir, want string) {
	t.Helper()
	prefix := dir + "/" + rand.Text()
	for i := range 20 {
		must(t, os.WriteFile(fmt.Sprint(prefix, i), nil, 0o644))
	}
	wantLayout(t, prefix+"0", fileLayout, want)
	wantLayout(t, prefix+"19", fileLayout, want)
}

func wantReadBack(t *testing.T, path string, want []byte) {
	t.Helper()
	if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%s differs: %d bytes of %d, %v", path, len(got), len(want), err)
	}
}

func awaitFastObjects(t *testing.T, c *harness.Cluster, want int) {
	t.Helper()
	testkit.Await(t, fmt.Sprint(want, " objects in the added pool"), func() bool {
		var pgs []struct {
			PG      string
			Objects int
		}
		must(t, json.Unmarshal([]byte(c.Must("pg", "ls", "--json")), &pgs))
		n := 0
		for _, pg := range pgs {
			if strings.HasPrefix(pg.PG, "3.") {
				n += pg.Objects
			}
		}
		return n == want
	})
}

func TestLayouts(t *testing.T) {
	c := harness.Up(t, harness.Args("--ranks", "2"), harness.Secure())
	addFastPool(c)
	first, second := c.Mount(), c.Mount()
	run := func(name string, f func(t *testing.T, a, b string)) {
		t.Run(name, func(t *testing.T) {
			must(t, setLayout(mkdir(t, first+"/"+name), dirLayout, stripedLayout))
			f(t, first+"/"+name, second+"/"+name)
		})
	}
	data := make([]byte, 2<<20+70000)
	_, err := rand.Read(data)
	must(t, err)
	run("values", func(t *testing.T, a, b string) {
		wantLayout(t, second, dirLayout, defaultLayout)
		for _, bad := range []string{"", "stripe_unit=4096", "stripe_count=0", "stripe_count=-1", "stripe_count=1025",
			"object_size=100000", "object_size=1073741824", "pool=1", "colour=red", "pool_namespace=x"} {
			failsWith(t, bad, setLayout(a, dirLayout, bad), unix.EINVAL)
		}
		failsWith(t, "a file's layout on a directory", setLayout(a, fileLayout, stripedLayout), unix.EINVAL)
		wantLayout(t, b, dirLayout, stripedLayout)
		wantLayout(t, b, dirLayout+".pool_id", "3")
		sub := mkdir(t, b+"/sub")
		wantLayout(t, sub, dirLayout, unix.ENODATA.Error())
		wantLayout(t, sub, dirLayout+".json", "@inherited")
		failsWith(t, "removing none", unix.Removexattr(sub, dirLayout), unix.ENODATA)
		must(t, setLayout(sub, dirLayout+".stripe_count", "8"))
		wantNewFiles(t, a+"/sub", "stripe_unit=65536 stripe_count=8 object_size=262144 pool=fast")
		must(t, setLayout(sub, dirLayout+".json", layoutOf(second, dirLayout+".json")))
		wantNewFiles(t, a+"/sub", defaultLayout)
		if out, err := c.Run("pool", "rm", "fast", "--yes"); err == nil {
			t.Errorf("a data pool was removed: %s", out)
		}
		id := strings.Replace(layoutOf(a, "ceph.client_id"), "client", "client.", 1)
		if !strings.Contains(c.Must("sessions"), id) || !strings.Contains(c.Must("status", "--json"), layoutOf(a, "ceph.cluster_fsid")) {
			t.Errorf("the cluster does not know %s of %s", id, layoutOf(a, "ceph.cluster_fsid"))
		}
	})
	for _, rank := range []string{"0", "1"} {
		run("inherited-on-rank-"+rank, func(t *testing.T, a, b string) {
			must(t, os.MkdirAll(a+"/x/y/z", 0o755))
			must(t, setPin(a+"/x/y", rank))
			for _, creator := range []string{a, b} {
				wantNewFiles(t, creator+"/x/y/z", stripedLayout)
				must(t, unix.Removexattr(a, dirLayout))
				wantNewFiles(t, creator+"/x/y/z", defaultLayout)
				must(t, setLayout(a, dirLayout, stripedLayout))
			}
			wantNewFiles(t, b+"/x/y/z", stripedLayout)
			must(t, os.Rename(a+"/x", a+"-moved"))
			wantNewFiles(t, b+"-moved/y/z", defaultLayout)
		})
	}
	run("objects", func(t *testing.T, a, b string) {
		must(t, os.WriteFile(a+"/f", data, 0o644))
		wantReadBack(t, b+"/f", data)
		awaitFastObjects(t, c, 9)
		must(t, os.Truncate(b+"/f", 70000))
		must(t, os.Truncate(b+"/f", 1<<20))
		wantReadBack(t, a+"/f", append(data[:70000:70000], make([]byte, 1<<20-70000)...))
		must(t, os.Remove(b+"/f"))
		awaitFastObjects(t, c, 0)
	})
	run("open-file", func(t *testing.T, a, b string) {
		f, err := os.Create(a + "/f")
		must(t, err)
		must(t, setLayout(b+"/f", fileLayout+".stripe_count", "5"))
		_, err = f.Write(data[:1<<20])
		must(t, err)
		failsWith(t, "with buffered data", setLayout(a+"/f", fileLayout, defaultLayout), unix.ENOTEMPTY)
		c.Must("mount", "--takeover", first)
		_, err = f.Write(data[1<<20:])
		must(t, err)
		must(t, f.Close())
		wantReadBack(t, b+"/f", data)
	})
	t.Run("volume-key", func(t *testing.T) {
		key := t.TempDir() + "/web.conf"
		c.Must("volume", "create", "web", "--size", "1G")
		c.Must("volume", "key", "web", "--out", key)
		must(t, setLayout(first+"/volumes", dirLayout, stripedLayout))
		web := c.Mount("--conf", key)
		failsWith(t, "setting a layout", setLayout(web, dirLayout, defaultLayout), unix.EPERM)
		must(t, os.WriteFile(web+"/f", data, 0o644))
		wantLayout(t, web+"/f", fileLayout, stripedLayout)
		wantReadBack(t, second+"/volumes/web/f", data)
	})
	run("holes", func(t *testing.T, a, b string) {
		const unit = 64 << 10
		f, err := os.Create(a + "/f")
		must(t, err)
		at := []int64{2 * unit, 4 * unit, 6 * unit, 302 * unit, 306 * unit} // in objects 2, 1, 0, 77, 75
		want, from := make([]byte, at[4]+4096), int64(0)
		for _, off := range at {
			_, err = f.WriteAt(data[:4096], off)
			must(t, err)
			copy(want[off:], data[:4096])
		}
		for _, off := range at {
			start, err := f.Seek(from, unix.SEEK_DATA)
			must(t, err)
			if from, err = f.Seek(start, unix.SEEK_HOLE); err != nil || start != off || from != off+4096 {
				t.Errorf("data from %d to %d (%v), want a block at %d", start, from, err, off)
			}
		}
		must(t, unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 5*unit, 298*unit))
		clear(want[5*unit : 303*unit])
		must(t, f.Close())
		mustExec(t, "cp", b+"/f", b+"/copy")
		wantReadBack(t, a+"/copy", want)
		var st unix.Stat_t
		must(t, unix.Stat(b+"/f", &st))
		if st.Blocks != 3*8 {
			t.Errorf("st_blocks is %d, want 24", st.Blocks)
		}
	})
	run("failover", func(t *testing.T, a, b string) {
		must(t, setPin(mkdir(t, a+"/d"), "1"))
		must(t, os.WriteFile(a+"/d/f", data, 0o644))
		c.Kill("mds.a", "mds.b")
		c.Start()
		wantReadBack(t, b+"/d/f", data)
		wantNewFiles(t, b+"/d", stripedLayout)
	})
}

func TestReleasedClientRefusesStripedFiles(t *testing.T) {
	release := harness.ReleaseBinary(t)
	c := harness.Up(t, harness.OpenFor("0.1.0"))
	addFastPool(c)
	current := c.Mount()
	c.UseBinary(release)
	old := c.Mount()
	c.UseBinary(harness.Binary(t))
	must(t, setLayout(current, dirLayout, stripedLayout))
	data := bytes.Repeat([]byte(rand.Text()), 40000)
	must(t, os.WriteFile(current+"/striped", data, 0o644))
	_, err := os.ReadFile(old + "/striped")
	failsWith(t, "reading a striped file", err, unix.EOPNOTSUPP)
	f, err := os.Create(old + "/plain")
	must(t, err)
	failsWith(t, "striping its open file", setLayout(current+"/plain", fileLayout, stripedLayout), unix.EBUSY)
	_, err = f.Write(data)
	must(t, err)
	must(t, f.Close())
	wantLayout(t, current+"/plain", fileLayout, "stripe_count=1 object_size=262144 pool=fast")
	wantReadBack(t, current+"/plain", data)
}

func TestStripedDifferential(t *testing.T) {
	local := ext4Dir(t)
	c := harness.Up(t)
	addFastPool(c)
	a, b := c.Mount("-o", "allow_other"), c.Mount("-o", "allow_other")
	must(t, setLayout(a, dirLayout, stripedLayout))
	runDifferential(t, a, b, local, nil, "data", "mmap")
}
