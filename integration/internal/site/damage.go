package site

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/internal/weakdisk"
)

// StateDir is the server's own directory.
func (s *Server) StateDir() string { return filepath.Join(s.Dir, "var/lib/capstan") }

// OSD says where an OSD keeps its files.
type OSD struct {
	Name   string // such as osd.3
	Dir    string // its data directory
	Device string // its raw disk, if it has one
}

// ID is the number in the name, as commands take it.
func (o OSD) ID() string { return strings.TrimPrefix(o.Name, "osd.") }

// OSDs lists those on disks of their own.
func (s *Server) OSDs() (all []OSD) {
	for _, d := range s.osdDisks {
		if d.device == "" {
			all = append(all, s.osdIn(d.dir+"/osd", ""))
			continue
		}
		dirs, err := filepath.Glob(s.StateDir() + "/osd.*")
		must(s.t, err)
		for _, dir := range dirs { // those of the other OSDs are links
			if info, err := os.Lstat(dir); err == nil && info.IsDir() {
				all = append(all, s.osdIn(dir, d.device))
			}
		}
	}
	return all
}

// osdIn finds the name in the server's directory, which has the data directory or a link to it.
func (s *Server) osdIn(dir, device string) OSD {
	o := OSD{Dir: dir, Device: device}
	entries, err := filepath.Glob(s.StateDir() + "/osd.*")
	must(s.t, err)
	for _, entry := range entries {
		if target, _ := os.Readlink(entry); entry == dir || target == dir { // a directory has no target
			o.Name = filepath.Base(entry)
		}
	}
	return o
}

// FindOSD returns an OSD by its name, and its server.
func (c *Cluster) FindOSD(name string) (*Server, OSD) {
	c.t.Helper()
	for _, s := range c.Servers {
		for _, o := range append(s.OSDs(), s.osdIn(filepath.Join(s.StateDir(), name), "")) {
			if o.Name == name {
				return s, o
			}
		}
	}
	c.t.Fatalf("no server has %s", name)
	return nil, OSD{}
}

// ReplaceDisk gives an OSD an empty store, as health describes it. Its server starts it again.
func (c *Cluster) ReplaceDisk(name string) {
	c.t.Helper()
	s, o := c.FindOSD(name)
	resume := s.Pause(ServerProcess)
	defer resume()
	process := "--id " + o.ID() + " "
	s.send(s.PIDs(process), unix.SIGKILL)
	s.AwaitEnd(process)
	if o.Device != "" {
		AwaitSuccess(c.t, s.Node, "capstan osd wipe --yes "+o.Device)
	}
	s.Must("rm -rf " + o.Dir + "/store")
}

// WeakDisks lists the server's disks. The cluster must have Options.Weak.
func (s *Server) WeakDisks() (all []*weakdisk.Disk) {
	for _, d := range s.disks() {
		all = append(all, d.weak)
	}
	return all
}

// SyncDisks makes all that the server has written durable.
func (s *Server) SyncDisks() {
	for _, d := range s.disks() {
		if d.device != "" {
			s.Must("sync " + d.device)
		} else {
			s.Must("sync -f " + d.dir)
		}
	}
}

// Placement says where a file or a raw device lies on its disk.
type Placement struct {
	Disk  *weakdisk.Disk
	pages map[int64]int64 // those of the disk, by those of the file; nil for a raw device
}

// fibmap is FIBMAP from linux/fs.h.
const fibmap = 1

// Locate takes the path of a file on one of the server's weak disks, or that of its raw device.
func (s *Server) Locate(path string) Placement {
	i := slices.IndexFunc(s.disks(), func(d *disk) bool { return path == d.device || strings.HasPrefix(path, d.dir+"/") })
	p := Placement{Disk: s.disks()[i].weak}
	if s.disks()[i].device != "" {
		return p
	}
	f, err := os.Open(path)
	must(s.t, err)
	p.pages = map[int64]int64{}
	for off := int64(0); ; off += weakdisk.PageBytes {
		if off, err = f.Seek(off, unix.SEEK_DATA); errors.Is(err, unix.ENXIO) {
			break
		}
		must(s.t, err)
		block := uint32(off / weakdisk.PageBytes)
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, f.Fd(), fibmap, uintptr(unsafe.Pointer(&block))); errno != 0 {
			s.t.Fatalf("locate %s: %v", path, errno)
		}
		if block != 0 {
			p.pages[off/weakdisk.PageBytes] = int64(block)
		}
	}
	must(s.t, f.Close())
	return p
}

// Offset translates an offset in the file into one on the disk. It is negative in a hole.
func (p Placement) Offset(off int64) int64 {
	page, placed := p.pages[off/weakdisk.PageBytes]
	switch {
	case p.pages == nil:
		return off
	case !placed:
		return -1
	}
	return page*weakdisk.PageBytes + off%weakdisk.PageBytes
}

// Written lists the disk's pages that belong to the file, and were written since the disk's mark.
func (p Placement) Written() []int64 {
	own := map[int64]bool{}
	for _, page := range p.pages {
		own[page] = true
	}
	return slices.DeleteFunc(p.Disk.Written(), func(page int64) bool { return p.pages != nil && !own[page] })
}

// rotSector picks a file of a server, and a sector that it uses. The result damages that sector.
func (c Injector) rotSector(s *Server) (what string, rot func()) {
	var files []string
	for _, d := range s.disks() {
		must(s.t, filepath.WalkDir(d.dir, func(path string, e fs.DirEntry, err error) error {
			if err == nil && e.Type().IsRegular() {
				files = append(files, path)
			}
			return err
		}))
	}
	for {
		path := pick(c, files...)
		info, err := os.Stat(path)
		must(s.t, err)
		at := s.Locate(path)
		if len(at.pages) == 0 {
			continue
		}
		start := pick(c, slices.Sorted(maps.Keys(at.pages))...) * weakdisk.PageBytes
		off := start + c.Rand.Int64N(min(weakdisk.PageBytes, info.Size()-start))
		how := c.Rand.IntN(3)
		damage := []func(int64){at.Disk.FlipBit, at.Disk.ZeroSector, at.Disk.MakeUnreadable}[how]
		what = fmt.Sprintf("byte %d of %s is %s", off, path, []string{"garbled", "zeroed", "unreadable"}[how])
		return what, func() { damage(at.Offset(off)) }
	}
}
