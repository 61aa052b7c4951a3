package integration

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

func mustExec(t *testing.T, program string, args ...string) string {
	t.Helper()
	out, err := exec.Command(harness.Need(t, program), args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %v: %v\n%s", program, args, err, out)
	}
	return strings.TrimSpace(string(out))
}

// diskImage has an odd size, so that an OSD that looks for it opens no other device.
func diskImage(t *testing.T, mib int64) string {
	path := filepath.Join(t.TempDir(), "disk")
	must(t, os.WriteFile(path, nil, 0o600))
	must(t, os.Truncate(path, mib<<20+(1+int64(lstatOf(t, path).Ino%255))*4096))
	return path
}

func attachDisk(t *testing.T, image string, flags ...string) (device string, detach func()) {
	harness.NeedMount(t)
	if _, err := os.Stat("/dev/loop-control"); err != nil {
		harness.Missing(t, "loop devices", "modprobe loop")
	}
	device = mustExec(t, "losetup", append(flags, "--find", "--show", image)...)
	detach = sync.OnceFunc(func() { mustExec(t, "losetup", "--detach", device) })
	t.Cleanup(detach)
	return device, detach
}

func mountDisk(t *testing.T, source, fsType, options string) string {
	dir := t.TempDir()
	must(t, syscall.Mount(source, dir, fsType, 0, options))
	t.Cleanup(func() { must(t, syscall.Unmount(dir, syscall.MNT_DETACH)) })
	return dir
}

func wantFileData(t *testing.T, path string, want []byte) {
	t.Helper()
	if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, want) {
		t.Fatalf("%s is wrong: %d of %d bytes, %v", path, len(got), len(want), err)
	}
}

func TestOSDOnRawDevice(t *testing.T) {
	image := diskImage(t, 128)
	device, detach := attachDisk(t, image)
	c := harness.Up(t, harness.Args("--osds", "1", "--osd-lease", "500ms"))
	dir, data := t.TempDir()+"/osd.1", bytes.Repeat([]byte("raw device "), 900_000)
	args := func(id, dir, device string) []string {
		return []string{"osd", "--conf", c.Conf(), "--id", id, "--data", dir, "--osd-device", device}
	}
	start := func(device string) (kill func()) {
		cmd := exec.Command(harness.Binary(t), args("1", dir, device)...)
		cmd.Stderr = t.Output()
		must(t, cmd.Start())
		kill = sync.OnceFunc(func() { t.Log(cmd.Process.Kill(), cmd.Wait()) })
		t.Cleanup(kill)
		testkit.Await(t, "osd.1 to start", func() bool {
			_, err := c.Run("daemon", "--dir", filepath.Dir(dir), "osd.1", "status")
			return err == nil
		})
		return kill
	}
	kill := start(device)
	c.Must("osd", "drain", "0")
	must(t, durable(c.Mount(), "file", data))
	refuses(t, c, []string{device, "in use"}, "osd", "wipe", device, "--yes")
	kill()
	refuses(t, c, []string{device, "data of osd.1"}, args("2", t.TempDir(), device)...)
	c.Must("osd", "fsck", dir)

	// The configured name leads to another disk, and the OSD's own comes back under a new one.
	otherImage := diskImage(t, 64)
	detach()
	other, _ := attachDisk(t, otherImage)
	refuses(t, c, []string{"device was not found"}, args("1", dir, other)...)
	attachDisk(t, image, "--sector-size", "4096")
	start(other)
	wantFileData(t, c.Mount()+"/file", data)
	c.Must("osd", "wipe", other) // fails unless it is still blank
	c.Must("osd", "in", "0")
	c.Must("osd", "drain", "1")
}

func TestOSDRefusesDevicesWithContent(t *testing.T) {
	device, _ := attachDisk(t, diskImage(t, 80))
	c := harness.Up(t, harness.Args("--osds", "1"))
	dir := t.TempDir()
	refused := func(device, why string) {
		t.Helper()
		refuses(t, c, []string{device, why}, "osd", "--id", "1", "--data", dir, "--osd-device", device)
	}
	write := func(at int64, data string) {
		f, err := os.OpenFile(device, os.O_WRONLY, 0)
		must(t, err)
		_, err = f.WriteAt([]byte(data), at)
		must(t, errors.Join(err, f.Close()))
	}
	for content, create := range map[string]func(){
		"ext4":            func() { mustExec(t, "mkfs.ext4", "-q", device) },
		"swap":            func() { mustExec(t, "mkswap", device) },
		"partition table": func() { write(510, "\x55\xaa") },
		"byte 41000000":   func() { write(41_000_000, "x") },
	} {
		create()
		refused(device, content)
		refuses(t, c, []string{content, "--yes"}, "osd", "wipe", device)
		c.Must("osd", "wipe", device, "--yes")
		c.Must("osd", "wipe", device)
	}
	mustExec(t, "mkfs.ext4", "-q", device)
	mountDisk(t, device, "ext4", "")
	refused(device, "in use")
	small, _ := attachDisk(t, diskImage(t, 8))
	refused(small, "64 MiB")
	readOnly, _ := attachDisk(t, diskImage(t, 64), "--read-only")
	refused(readOnly, "read-only")
	refused(diskImage(t, 64), "not a block device")
	refuses(t, c, []string{"--osd-device"}, "osd", "--id", "1", "--data", small)
}

// The release neither reads nor updates the allocation summary, which is outdated once it has run.
func TestStoreAlternatesWithTheRelease(t *testing.T) {
	release, current := harness.ReleaseBinary(t), harness.Binary(t)
	c := harness.Up(t, harness.WithBinary(release), harness.Args("--osds", "1", "--osd-lease", "500ms"))
	m := c.Mount()
	content := func(n int) []byte { return bytes.Repeat(fmt.Append(nil, n), 3_000_000) }
	c.Kill("osd.0")
	for n, binary := range []string{release, current, release, current} {
		cmd := exec.Command(binary, "osd", "--conf", c.Conf(), "--id", "0", "--data", c.Dir+"/osd.0")
		cmd.Stderr = t.Output()
		must(t, cmd.Start())
		err := durable(m, fmt.Sprint(n), content(n))
		t.Log(cmd.Process.Kill(), cmd.Wait())
		must(t, err)
		mustExec(t, current, "osd", "fsck", c.Dir+"/osd.0")
	}
	c.Start()
	m = c.Mount()
	for n := range 4 {
		wantFileData(t, fmt.Sprint(m, "/", n), content(n))
	}
}

// Another program fills the file system under three OSDs while a mount holds accepted writes.
func TestFullHostKeepsEveryAcceptedWrite(t *testing.T) {
	harness.NeedMount(t)
	t.Run("tmpfs", func(t *testing.T) { fillHostUnderOSDs(t, mountDisk(t, "tmpfs", "tmpfs", "size=600m")) })
	if os.Getenv("CAPSTAN_REAL") == "" {
		return
	}
	t.Run("ext4", func(t *testing.T) {
		device, _ := attachDisk(t, diskImage(t, 700))
		mustExec(t, "mkfs.ext4", "-q", device)
		fillHostUnderOSDs(t, mountDisk(t, device, "ext4", ""))
	})
}

func fillHostUnderOSDs(t *testing.T, host string) {
	c := harness.Up(t, harness.Args("--osd-lease", "500ms"))
	c.Stop()
	for _, name := range []string{"/osd.0", "/osd.1", "/osd.2"} {
		mustExec(t, "mv", c.Dir+name, host)
		must(t, os.Symlink(host+name, c.Dir+name))
	}
	c.Start()
	c.AwaitClean()
	a, b := c.Mount("--dirty-expire", "1m"), c.Mount()
	f, err := os.Create(a + "/file")
	must(t, err)
	piece := bytes.Repeat([]byte("accepted"), 128<<10)
	accepted := bytes.Repeat(piece, 3)
	_, err = f.Write(accepted)
	must(t, err)

	filler, err := os.Create(host + "/filler")
	must(t, err)
	testkit.Await(t, "the volume to be full", func() bool {
		for err = nil; err == nil; {
			_, err = filler.Write(piece)
		}
		return free(t, b) < 40<<20
	})
	must(t, filler.Close())
	for err = nil; err == nil; {
		var n int
		n, err = f.Write(piece)
		accepted = append(accepted, piece[:n]...)
	}
	if !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("%v, want ENOSPC", err)
	}
	must(t, errors.Join(f.Sync(), f.Close()))
	wantFileData(t, b+"/file", accepted)
	must(t, os.Remove(b+"/file"))

	must(t, os.Remove(filler.Name()))
	testkit.Await(t, "room for new data", func() bool { return os.WriteFile(a+"/again", piece, 0o644) == nil })
	wantFileData(t, b+"/again", piece)
}
