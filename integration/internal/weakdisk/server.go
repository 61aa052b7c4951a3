package weakdisk

import (
	"context"
	"fmt"
	"net"
	"net/rpc"
	"os"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
)

const (
	serverArg = "weakdisk"
	fileName  = "disk"
)

// Main serves a disk and exits, if Start has started this process. Call it first in TestMain.
func Main() {
	if len(os.Args) != 4 || os.Args[1] != serverArg {
		return
	}
	if err := serve(os.Args[2], os.Args[3]); err != nil {
		fmt.Fprintln(os.Stderr, serverArg+":", err)
		os.Exit(1)
	}
	os.Exit(0)
}

// serve returns when the test closes the standard input, or ends. The disk then fails every request.
func serve(imagePath, dir string) error {
	image, err := os.OpenFile(imagePath, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	info, err := image.Stat()
	if err != nil {
		return err
	}
	root, disk := &fs.Inode{}, &file{medium: newMedium(image), size: info.Size()}
	_, err = fs.Mount(dir, root, &fs.Options{
		MountOptions: fuse.MountOptions{Name: serverArg, DirectMount: true, MaxWrite: 1 << 20, DisableXAttrs: true, DisableSplice: true},
		OnAdd: func(ctx context.Context) {
			root.AddChild(fileName, root.NewPersistentInode(ctx, disk, fs.StableAttr{}), false)
		},
	})
	if err != nil {
		return err
	}
	conn, err := net.FileConn(os.Stdin)
	if err != nil {
		return err
	}
	if err := rpc.Register(disk.medium); err != nil {
		return err
	}
	rpc.ServeConn(conn)
	return nil
}

// file is what a loop device sees. That turns a flush into Fsync.
type file struct {
	fs.Inode
	medium *Medium
	size   int64
}

func (f *file) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	out.Mode = 0o600
	out.Size = uint64(f.size)
	return 0
}

func (f *file) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	return nil, fuse.FOPEN_DIRECT_IO, 0
}

func (f *file) Read(_ context.Context, _ fs.FileHandle, dst []byte, off int64) (fuse.ReadResult, syscall.Errno) {
	dst = dst[:max(0, min(int64(len(dst)), f.size-off))]
	return fuse.ReadResultData(dst), fs.ToErrno(f.medium.read(dst, off))
}

func (f *file) Write(_ context.Context, _ fs.FileHandle, data []byte, off int64) (uint32, syscall.Errno) {
	return uint32(len(data)), fs.ToErrno(f.medium.write(data, off))
}

func (f *file) Fsync(context.Context, fs.FileHandle, uint32) syscall.Errno {
	f.medium.flush()
	return 0
}
