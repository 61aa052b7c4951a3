package integration

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/internal/printed"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/internal/testkit/treetest"
)

func TestCopy(t *testing.T) {
	c := harness.Up(t)
	a, b, local := c.Mount(), c.Mount(), t.TempDir()
	run := func(t *testing.T, args ...string) (summary printed.Copied) {
		t.Helper()
		out := c.Must(append([]string{"copy", "--json", "--quiet"}, args...)...)
		must(t, json.Unmarshal([]byte(out), &summary))
		return summary
	}
	src := mkdir(t, local+"/src")
	treetest.Fill(t, src)

	t.Run("in and out", func(t *testing.T) {
		run(t, "--verify", src, a+"/in")
		treetest.Same(t, src, b+"/in")
		run(t, "--verify", b+"/in", local+"/out")
		treetest.Same(t, src, local+"/out")
	})

	t.Run("not into itself through another mount", func(t *testing.T) {
		below := c.Mount("--subdir", "/in/a")
		for _, dst := range []string{b + "/in", b + "/in/a/new", below} {
			if out, err := c.Run("copy", a+"/in", dst); err == nil || !strings.Contains(out, "inside it") && !strings.Contains(out, "overlap") {
				t.Errorf("to %s: %v: %s", dst, err, out)
			}
		}
		c.Unmount(below)
	})

	t.Run("quotas and layouts", func(t *testing.T) {
		from, to := mkdir(t, a+"/from"), b+"/to"
		set := func(name, xattr, value string) { must(t, unix.Setxattr(from+name, xattr, []byte(value), 0)) }
		write := func(name string, size int) { must(t, os.WriteFile(from+name, make([]byte, size), 0o644)) }
		mkdir(t, from+"/striped")
		write("/striped/older", 1000)
		set("/striped", "ceph.dir.layout", "stripe_unit=65536 stripe_count=3")
		write("/striped/new", 300_000)
		write("/own", 0)
		set("/own", "ceph.file.layout", "stripe_unit=131072 stripe_count=2")
		write("/own", 300_000)
		// The directory is over both limits, and a hard link leaves it.
		must(t, os.Link(from+"/striped/new", from+"/link"))
		set("/striped", "ceph.quota.max_bytes", "4096")
		set("/striped", "ceph.quota.max_files", "2")
		set("", "ceph.quota.max_bytes", "8192")
		check := func() {
			t.Helper()
			run(t, "--verify", from, to)
			treetest.Same(t, from, to)
			for _, x := range [][2]string{
				{"", "ceph.quota.max_bytes"}, {"/striped", "ceph.quota.max_bytes"}, {"/striped", "ceph.quota.max_files"},
				{"/striped", "ceph.dir.layout"}, {"/striped/older", "ceph.file.layout"},
				{"/striped/new", "ceph.file.layout"}, {"/own", "ceph.file.layout"},
			} {
				if want, got := xattrText(t, from+x[0], x[1]), xattrText(t, to+x[0], x[1]); got != want {
					t.Errorf("%s of %q is %s, want %s", x[1], x[0], got, want)
				}
			}
		}
		check()
		must(t, os.Chtimes(from+"/striped/older", time.Time{}, time.Unix(1e9, 0))) // so it is copied again, under the quotas
		check()
	})

	t.Run("resumed after kill -9, and durable at the end", func(t *testing.T) {
		src, dst := mkdir(t, local+"/many"), a+"/many"
		for i := range 100 {
			must(t, os.WriteFile(fmt.Sprint(src, "/", i), []byte(strings.Repeat(fmt.Sprint(i), 50_000)), 0o644))
		}
		cmd := exec.Command(harness.Binary(t), "copy", "--jobs=4", src, dst)
		must(t, cmd.Start())
		testkit.Await(t, "the first copied file", func() bool {
			entries, err := os.ReadDir(dst)
			return err == nil && len(entries) > 0
		})
		must(t, cmd.Process.Kill())
		t.Log("the first run:", cmd.Wait())
		if s := run(t, src, dst); s.Files+s.Unchanged != 100 {
			t.Errorf("%+v", s)
		}
		c.KillMounts()
		treetest.Same(t, src, c.Mount()+"/many")
	})
}

func xattrText(t *testing.T, path, name string) string {
	t.Helper()
	value := make([]byte, 256)
	size, err := unix.Getxattr(path, name, value)
	must(t, err)
	return string(value[:size])
}

func TestCopySeesThroughMountsAndSaysWhatItOverrides(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1"))
	whole := c.Mount()
	sh(t, whole, `mkdir -p home scratch/ann new/limited other; touch home/thesis new/kept scratch/ann/f; mkdir scratch/limited`)
	part := func(dir string) string { return c.Mount("--conf", createKey(c, dir, "--path", "/"+dir)) }
	scratch, other := part("scratch"), part("other")
	refuses(t, c, []string{"lies inside the destination"}, "copy", "--delete", scratch, whole+"/")
	refuses(t, c, []string{"lies inside it"}, "copy", "--delete", whole, scratch+"/ann")
	sh(t, whole, "mkdir .snap/monday")
	refuses(t, c, []string{"snapshot of a directory inside"}, "copy", "--delete", whole+"/.snap/monday/scratch/ann", scratch)
	monday := c.Mount("--subdir", "/.snap/monday")
	sh(t, whole, "rm -r scratch/ann")
	refuses(t, c, []string{"snapshot of a directory inside"}, "copy", "--delete", monday+"/scratch/ann", scratch)
	refuses(t, c, []string{"snapshot of a directory inside"}, "copy", "--delete", c.Mount("--subdir", "/.snap/monday/scratch/ann"), scratch)
	refuses(t, c, []string{"snapshot of a directory above"}, "copy", "--delete", monday, whole+"/home")
	c.Must("copy", "--delete", monday+"/scratch", scratch)
	c.Must("copy", "--delete", whole+"/.snap/monday/scratch/ann", scratch+"/ann")
	c.Must("copy", "--delete", scratch, other)

	c.Must("quota", "set", whole+"/new/limited", "--bytes", "1G")
	sh(t, whole, "test -e home/thesis; chattr +i new/kept")
	out, err := c.Run("copy", "--delete", whole+"/scratch", whole+"/new")
	if err != nil || !strings.Contains(out, "1 entries were immutable") || !strings.Contains(out, "1 directories had limits") {
		t.Errorf("%v: %s", err, out)
	}
}
