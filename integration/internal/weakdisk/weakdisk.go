// Package weakdisk provides files for loop devices that fail as disks do. They have a write cache, of
// which a power cut drops and tears sectors. They can also rot, become unreadable and lose writes.
//
// A process of its own serves each through FUSE, because the test would deadlock on a file that it serves.
package weakdisk

import (
	"errors"
	"net"
	"net/rpc"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// Disk is the test's end. Only CutPower, Mark and Written may be called while a file system on it is mounted.
type Disk struct {
	// Path is the file for the loop device.
	Path string

	t      *testing.T
	client *rpc.Client
}

// Start serves an image until the test ends.
func Start(t *testing.T, image string) *Disk {
	dir := image + ".weak"
	d := &Disk{Path: filepath.Join(dir, fileName), t: t}
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	d.must(errors.Join(err, os.Mkdir(dir, 0o755)))
	ours, theirs := os.NewFile(uintptr(pair[0]), serverArg), os.NewFile(uintptr(pair[1]), serverArg)
	cmd := exec.Command("/proc/self/exe", serverArg, image, dir)
	cmd.SysProcAttr = &unix.SysProcAttr{Setsid: true}
	cmd.Stdin = theirs
	cmd.Stderr = os.Stderr
	conn, err := net.FileConn(ours)
	d.must(errors.Join(err, cmd.Start(), ours.Close(), theirs.Close()))
	d.client = rpc.NewClient(conn)
	t.Cleanup(func() {
		if err := errors.Join(unix.Unmount(dir, unix.MNT_DETACH), d.client.Close(), cmd.Wait()); err != nil {
			t.Errorf("stop the disk %s: %v", image, err)
		}
	})
	d.Mark(false) // it answers once it has mounted
	return d
}

func (d *Disk) must(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatalf("disk %s: %v", d.Path, err)
	}
}

func (d *Disk) call(method string, arg any) {
	d.t.Helper()
	d.must(d.client.Call("Medium."+method, arg, new(bool)))
}

// CutPower returns the number of sectors that are dropped. See Medium for this and the following.
func (d *Disk) CutPower(seed uint64) (dropped int) {
	d.must(d.client.Call("Medium.CutPower", seed, &dropped))
	return dropped
}

// RestorePower follows CutPower, once nothing uses the disk.
func (d *Disk) RestorePower() { d.call("RestorePower", true) }

// Mark begins or ends the time that Rewind can undo.
func (d *Disk) Mark(on bool) { d.call("Mark", on) }

// Written lists the pages that were written since the mark.
func (d *Disk) Written() (pages []int64) {
	d.must(d.client.Call("Medium.Written", true, &pages))
	return pages
}

// Rewind loses those writes of the pages.
func (d *Disk) Rewind(pages []int64) { d.call("Rewind", pages) }

// FlipBit garbles the byte at off.
func (d *Disk) FlipBit(off int64) { d.call("FlipBit", off) }

// ZeroSector clears the sector that contains off.
func (d *Disk) ZeroSector(off int64) { d.call("ZeroSector", off) }

// MakeUnreadable fails reads of the page that contains off.
func (d *Disk) MakeUnreadable(off int64) { d.call("MakeUnreadable", off) }
