package fuse

import (
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/mountstate"
)

// finishing answers requests that the previous process had applied when it ended. Those without a
// method here look at their progress themselves, or have the same result when they run again.
type finishing struct{ *fileSystem }

func (f finishing) madeBefore(h *fuse.InHeader, name string, out *fuse.EntryOut) fuse.Status {
	k := f.caller(h)
	e, err := f.c.EntryOf(&k, k.Progress.Ino)
	return f.made(h, name, e, err, out)
}

func (f finishing) Mknod(_ <-chan struct{}, in *fuse.MknodIn, name string, out *fuse.EntryOut) fuse.Status {
	return f.madeBefore(&in.InHeader, name, out)
}

func (f finishing) Mkdir(_ <-chan struct{}, in *fuse.MkdirIn, name string, out *fuse.EntryOut) fuse.Status {
	return f.madeBefore(&in.InHeader, name, out)
}

func (f finishing) Symlink(_ <-chan struct{}, h *fuse.InHeader, _, name string, out *fuse.EntryOut) fuse.Status {
	return f.madeBefore(h, name, out)
}

func (f finishing) Link(_ <-chan struct{}, in *fuse.LinkIn, name string, out *fuse.EntryOut) fuse.Status {
	k := f.caller(&in.InHeader)
	e, err := f.c.EntryOf(&k, f.ino(in.Oldnodeid))
	return f.made(&in.InHeader, name, e, err, out)
}

func (f finishing) Create(_ <-chan struct{}, in *fuse.CreateIn, name string, out *fuse.CreateOut) fuse.Status {
	k := f.caller(&in.InHeader)
	e, err := f.c.EntryOf(&k, k.Progress.Ino)
	if err != nil {
		return status(err)
	}
	return f.created(in, name, e, f.c.OpenCreated(e.Ino, in.Flags), nil, out)
}

func (f finishing) Open(cancel <-chan struct{}, in *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	in.Flags &^= unix.O_TRUNC
	return f.fileSystem.Open(cancel, in, out)
}

func (finishing) Unlink(<-chan struct{}, *fuse.InHeader, string) fuse.Status { return fuse.OK }

func (f finishing) Rmdir(_ <-chan struct{}, h *fuse.InHeader, name string) fuse.Status {
	victim, _ := f.places.nodeAt(place{h.NodeId, name})
	f.places.removed(victim)
	return fuse.OK
}

func (f finishing) Rename(_ <-chan struct{}, in *fuse.RenameIn, from, to string) fuse.Status {
	// The predecessor may or may not have moved the places.
	f.places.doubt(place{in.NodeId, from})
	f.places.doubt(place{in.Newdir, to})
	return fuse.OK
}

// doubt lets the next lookup tell where the kernel has the directory that was at p.
func (t *places) doubt(p place) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if id, ok := t.at[p]; ok {
		delete(t.at, p)
		t.all[id].at = place{}
		t.save(id, t.all[id])
	}
}

func (finishing) SetXAttr(<-chan struct{}, *fuse.SetXAttrIn, string, []byte) fuse.Status {
	return fuse.OK
}

func (finishing) RemoveXAttr(<-chan struct{}, *fuse.InHeader, string) fuse.Status { return fuse.OK }

func (f finishing) Write(cancel <-chan struct{}, in *fuse.WriteIn, _ []byte) (uint32, fuse.Status) {
	if in.Flags&unix.O_DSYNC != 0 {
		return in.Size, f.Fsync(cancel, &fuse.FsyncIn{InHeader: in.InHeader, Fh: in.Fh})
	}
	return in.Size, fuse.OK
}

func (f finishing) Writev(cancel <-chan struct{}, in *fuse.WriteIn, _ [][]byte) (uint32, fuse.Status) {
	return f.Write(cancel, in, nil)
}

func (f finishing) Fallocate(cancel <-chan struct{}, in *fuse.FallocateIn) fuse.Status {
	if _, p := f.dev.cancel(in.Unique); p.Stage == mountstate.Written {
		return fuse.OK
	}
	return f.fileSystem.Fallocate(cancel, in) // only the removal of its privileges was applied
}

// CopyFileRange gives up if a part was written, and the process died before it had counted that part.
func (f finishing) CopyFileRange(_ <-chan struct{}, in *fuse.CopyFileRangeIn) (uint32, fuse.Status) {
	if _, p := f.dev.cancel(in.Unique); p.Stage == mountstate.Written {
		p.Stage = mountstate.Storing
	}
	from, to := f.fhs.get(in.FhIn), f.fhs.get(in.FhOut)
	if from == nil || to == nil {
		return 0, fuse.EBADF
	}
	return f.copyRange(in, from, to)
}
