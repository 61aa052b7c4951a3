package integration

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/leash"
	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// sourcesAt lists what is mounted at dir, the topmost last.
func sourcesAt(t *testing.T, dir string) (sources []string) {
	t.Helper()
	all, err := localmount.List()
	must(t, err)
	for _, m := range all {
		if m.Point == dir {
			sources = append(sources, m.Source)
		}
	}
	return sources
}

// sparePoint returns a directory whose mounts are removed when the test ends.
func sparePoint(t *testing.T) string {
	dir := leash.Dir(t, "capstan-point")
	t.Cleanup(func() {
		for range sourcesAt(t, dir) {
			must(t, unix.Unmount(dir, unix.MNT_DETACH))
		}
	})
	return dir
}

func TestMountWaitsForItsServers(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1"))
	harness.NeedMount(t)
	c.Must("dev", "down", "--dir", c.Dir)
	start := func(dir, options string) *exec.Cmd {
		cmd := exec.Command(harness.Binary(t), "mount", "--conf", c.Conf(), "-o", options, dir)
		must(t, cmd.Start())
		return cmd
	}
	atBoot, background, abandoned := sparePoint(t), sparePoint(t), sparePoint(t)
	waiting, killed := start(atBoot, "_netdev"), start(abandoned, "_netdev")
	twice := []*exec.Cmd{start(background, "bg"), start(background, "bg")}
	refuses(t, c, []string{"mount_timeout=11s", "no monitor answers"}, "mount", "-o", "mount_timeout=11", sparePoint(t)) // outlasts one dial
	for _, cmd := range twice {
		must(t, cmd.Wait())
	}
	orphans := childrenOf(t, killed.Process.Pid)
	must(t, killed.Process.Kill())
	if killed.Wait() == nil || len(orphans) != 1 {
		t.Fatalf("the command has not waited: %v, with the children %v", killed.ProcessState, orphans)
	}
	testkit.Await(t, "the end of the killed command's mount process", func() bool { return !hasState(orphans[0], "SRD") })

	c.Must("dev", "up", "--dir", c.Dir)
	must(t, waiting.Wait())
	must(t, os.WriteFile(atBoot+"/f", []byte("data"), 0o644))
	testkit.Await(t, "the mount in the background", func() bool { return len(sourcesAt(t, background)) > 0 })
	wantFileData(t, background+"/f", []byte("data"))
	if got := [...]int{len(sourcesAt(t, background)), len(sourcesAt(t, abandoned))}; got != [...]int{1, 0} {
		t.Errorf("%d mounts after two tries with bg, and %d after a killed command; want 1 and 0", got[0], got[1])
	}
}

func TestMountOptionsAreAppliedOrNamed(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1"))
	harness.NeedMount(t)
	helpers, dir := t.TempDir(), sparePoint(t)
	c.Must("mount-helper", "--dir", helpers)
	helper := func(args ...string) string {
		out, err := exec.Command(helpers+"/mount.capstan", append([]string{c.Conf(), dir}, args...)...).CombinedOutput()
		if err != nil {
			t.Fatalf("mount.capstan %v: %v\n%s", args, err, out)
		}
		return string(out)
	}
	must(t, unix.Mount("below", dir, "tmpfs", 0, ""))
	for range 2 { // as by mount -a
		helper("-o", `fsname="share,1"`)
	}
	if got := sourcesAt(t, dir); !slices.Equal(got, []string{"below", "share,1"}) {
		t.Errorf("the mounts are %q", got)
	}
	if out := helper("-s", "-o", `remount,ro,fsname="share,1",lazyio,frobnicate`); !strings.Contains(out, "cannot apply lazyio:") || !strings.Contains(out, "frobnicate") {
		t.Errorf("the remount says %q", out)
	}
	c.Must("umount", dir)

	c.Must("mount", "-o", "ro,sync", "-o", "overmount,noexec,async", dir)
	var st unix.Statfs_t
	must(t, unix.Statfs(dir, &st))
	if got := st.Flags & (unix.ST_RDONLY | unix.ST_NOEXEC | unix.ST_SYNCHRONOUS); got != unix.ST_RDONLY|unix.ST_NOEXEC {
		t.Errorf("the flags after two -o are %#x", got)
	}
	c.Must("umount", dir)
	for options, want := range map[string]string{"ro=0": "takes no value", "fsname=a,fsname=b": "contradict", "subdir=/a": "contradict",
		"mount_timeout=soon": "no duration", "max_read=4096x": "bytes"} {
		refuses(t, c, []string{want}, "mount", "--subdir", "/b", "-o", options, dir)
	}
}
