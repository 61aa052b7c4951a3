package fileio

import (
	"syscall"

	"github.com/capstan-fs/capstan/client/internal/capstate"
	"github.com/capstan-fs/capstan/client/internal/diskcache"
	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/objio"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/wire"
)

// usesDisk reports whether reads of a file pass through the disk cache now.
func (f *Files) usesDisk(in *inode.Inode) bool { return f.Disk != nil && in.ContentVersion() != 0 }

// lacksVersion reports whether an open should ask for the content version. No message brings that of a
// file which this client has written.
func (f *Files) lacksVersion(o *op.Op, in *inode.Inode, m Mode) bool {
	keptInMemory := o.NoReadAhead && f.Sessions.Optional&wire.ClientDiskCache != 0
	if f.Disk == nil && !keptInMemory || in.Version != 0 {
		return false
	}
	written := m.Write || in.Use.Opens().Write != 0 || in.Cap.Implemented()&capstate.WriteBits != 0
	hasObjects := in.Attr.Size > 0 && !in.Inline.Active()
	return !written && hasObjects && in.At.Speaks(wire.Level3)
}

// DiskShare divides bytes of a file by whether a read would find them in the disk cache.
type DiskShare struct{ Stored, Missing uint64 }

// OnDisk looks at a range of a file. An inline file has no bytes that belong there.
func (f *Files) OnDisk(o *op.Op, h *inode.Handle, r extent.Range) (share DiskShare, _ error) {
	in := h.Inode
	if f.Disk == nil {
		return share, syscall.ENODATA
	} else if err := usable(o, h); err != nil {
		return share, err
	}
	layout, version, size := in.Layout, in.ContentVersion(), in.Attr.Size
	r = extent.Between(min(r.Off, size), min(r.End, size))
	switch {
	case in.Inline.Active():
		return share, nil
	case version != 0:
		o.Unlocked(func() {
			for s := range objio.Spans(layout, r) {
				obj := &diskcache.Object{Ino: in.Ino, Version: version, Index: s.Index, Size: layout.Below(s.Index, size)}
				share.Stored += f.Disk.Stored(obj, s.Range)
			}
		})
	}
	share.Missing = r.Len() - share.Stored
	return share, nil
}

// objectReader begins to read a range of a file's object. It runs without locks.
type objectReader func(index uint64, r extent.Range, done objio.Done)

// reader returns the one for the file as it is now. Its ranges must lie within the size.
func (f *Files) reader(in *inode.Inode) objectReader {
	layout, objects, barrier := in.Layout, f.Store.Granter, f.Store.Barrier()
	remote := func(index uint64, r extent.Range, done objio.Done) {
		objects.Submit(wire.DataObject(layout.Pool, in.Ino, index), objio.On(wire.ObjRead, r), barrier, done)
	}
	if !f.usesDisk(in) {
		return remote
	}
	version, size := in.Version, in.Attr.Size
	current := func() (is bool) {
		in.Run("", func(*op.Op) { is = in.ContentVersion() == version })
		return is
	}
	return func(index uint64, r extent.Range, done objio.Done) {
		obj := &diskcache.Object{Ino: in.Ino, Version: version, Index: index, Size: layout.Below(index, size), Current: current,
			Fetch: func(r extent.Range) ([]byte, error) { return await(remote, index, r) }}
		go func() {
			data, err := f.Disk.Read(obj, r)
			if errno, refused := err.(syscall.Errno); refused {
				done(uint32(errno), nil, nil)
			} else {
				done(0, []wire.ObjResult{{Data: data}}, err)
			}
		}()
	}
}

// await returns the result of a read. An absent object has no data.
func await(read objectReader, index uint64, r extent.Range) (data []byte, err error) {
	result := make(chan error, 1)
	read(index, r, func(errno uint32, res []wire.ObjResult, err error) {
		switch {
		case err != nil || errno == uint32(syscall.ENOENT):
		case errno != 0:
			err = syscall.Errno(errno)
		case len(res) > 0:
			data = res[0].Data
		}
		result <- err
	})
	err = <-result
	return data, err
}
