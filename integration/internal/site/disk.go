package site

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/internal/weakdisk"
	"github.com/capstan-fs/capstan/integration/leash"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// disk is a loop device, mostly with an ext4 file system. A server has one for its state, and may have
// one for each OSD.
type disk struct {
	Host
	dir    string
	weak   *weakdisk.Disk // nil: what reaches the loop device is durable
	device string         // of a raw disk, which has nothing at dir
}

func newDisk(h Host, name string, weak bool) *disk {
	harness.Need(h.t, "mkfs.ext4")
	d := &disk{Host: h, dir: filepath.Join(h.Dir, name)}
	features := "encrypt"
	if weak {
		features += ",^metadata_csum" // a torn superblock would fail its checksum, and need e2fsck
	}
	d.Must("mkdir " + name + " && mkfs.ext4 -q -m 0 -b 4096 -O " + features + " -E lazy_itable_init,lazy_journal_init " + name + ".img 2G")
	if weak {
		d.weak = weakdisk.Start(h.t, d.dir+".img")
	}
	d.mount()
	h.t.Cleanup(func() { leash.Unmount(d.dir) })
	return d
}

// newRawDisk returns a weak one.
func newRawDisk(h Host, name string) *disk {
	harness.Need(h.t, "losetup")
	d := &disk{Host: h, dir: filepath.Join(h.Dir, name)}
	d.Must("truncate -s 96M " + name + ".img")
	d.weak = weakdisk.Start(h.t, d.dir+".img")
	d.device = strings.TrimSpace(d.Must("losetup --find --show " + d.weak.Path))
	h.t.Cleanup(func() { d.Must("losetup --detach " + d.device) })
	return d
}

func (d *disk) mount() {
	switch {
	case d.device != "":
		d.Must("blockdev --flushbufs " + d.device)
	case d.weak != nil:
		d.Must("mount -o loop,noinit_itable " + d.weak.Path + " " + d.dir)
	default:
		d.Must("mount -o loop,noinit_itable " + d.dir + ".img " + d.dir)
	}
}

// EXT4_IOC_SHUTDOWN and its flag EXT4_GOING_FLAGS_NOLOGFLUSH, from fs/ext4/ext4.h.
const (
	iocShutdown = 0x8004587d
	noLogFlush  = 2
)

// losePower drops the dirty pages and the open journal transaction. No process may use the disk.
func (d *disk) losePower() {
	d.shutDown()
	d.boot()
}

// shutDown is the first half of losePower. It also drops what a weak disk has lost since its CutPower.
func (d *disk) shutDown() {
	if d.device != "" {
		d.Must("blockdev --flushbufs " + d.device)
	} else {
		dir, err := os.Open(d.dir)
		must(d.t, errors.Join(err, os.WriteFile(filepath.Join(d.dir, "unsynced"), []byte("data"), 0o644)))
		must(d.t, errors.Join(unix.IoctlSetPointerInt(int(dir.Fd()), iocShutdown, noLogFlush), dir.Close()))
		testkit.Await(d.t, "the unmount of a disk", func() error { return unix.Unmount(d.dir, 0) })
	}
	if d.weak != nil {
		d.weak.RestorePower()
	}
}

func (d *disk) boot() {
	d.mount()
	unsynced := filepath.Join(d.dir, "unsynced")
	if data, _ := os.ReadFile(unsynced); len(data) > 0 { // mostly there is no such file
		d.t.Fatal("the power loss kept an unsynced write")
	}
	must(d.t, os.RemoveAll(unsynced))
}

// fill takes all free space.
func (d *disk) fill() (free func()) {
	f, err := os.Create(filepath.Join(d.dir, "filler"))
	must(d.t, err)
	for off, size := int64(0), int64(1<<30); size >= 4096; {
		if err := unix.Fallocate(int(f.Fd()), 0, off, size); errors.Is(err, unix.ENOSPC) {
			size /= 8
		} else {
			must(d.t, err)
			off += size
		}
	}
	must(d.t, f.Close())
	return func() { d.Must("cd " + d.dir + " && rm filler && sync -f .") } // ext4 frees the blocks at its next commit
}

// freezeScript thaws the file system when its input ends, so also if the test is killed.
const freezeScript = `while fsfreeze -f . || exit; do read -t "$0"; status=$?; fsfreeze -u . || exit; [ $status -gt 128 ] || exit 0; done`

// freeze makes all writes wait, except for a moment after each period.
func (d *disk) freeze(period time.Duration) (thaw func()) {
	harness.Need(d.t, "fsfreeze")
	cmd := exec.Command("bash", "-c", freezeScript, fmt.Sprint(period.Seconds()))
	cmd.Dir = d.dir
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	input, err := cmd.StdinPipe()
	must(d.t, err)
	must(d.t, cmd.Start())
	thaw = sync.OnceFunc(func() {
		if err := errors.Join(input.Close(), cmd.Wait()); err != nil {
			d.t.Errorf("freeze %s: %v", d.dir, err)
		}
	})
	d.t.Cleanup(thaw)
	return thaw
}
