package client

import (
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/fileio"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// noKernel is the kernel of a client without a mount. It caches nothing.
type noKernel struct{ files *fileio.Files }

func (noKernel) Revoking(*inode.Inode, caps.Bits, bool) bool                { return false }
func (noKernel) Invalidate(*op.Op, *inode.Inode, caps.Bits, bool)           {}
func (noKernel) NoteShared(*inode.Inode)                                    {}
func (noKernel) VoidAttrs(*op.Op, *inode.Inode)                             {}
func (noKernel) Renaming(*op.Op, *request.Call, *inode.Inode, *inode.Inode) {}
func (noKernel) Opened(*inode.Handle)                                       {}
func (noKernel) Closed(*inode.Inode)                                        {}
func (noKernel) Filling(*inode.Inode)                                       {}
func (noKernel) WriteBack(*op.Op, *inode.Inode, extent.Range) error         { return nil }
func (noKernel) NeedsHold(*op.Op, *wire.Request, *inode.Inode, string) bool { return false }
func (noKernel) Held(*op.Op, *request.Call)                                 {}
func (noKernel) Reached(_, _ *inode.Inode)                                  {}

func (noKernel) Trust(*op.Op, *inode.Inode, string, *inode.Inode, *inode.Entry) {}
func (noKernel) Expire(*op.Op, *inode.Inode, func(string) bool)                 {}
func (noKernel) ExpireLeased(*op.Op)                                            {}
func (noKernel) LosePages(*op.Op, *inode.Inode) []author.Author                 { return nil }
func (noKernel) Mounted() bool                                                  { return false }
func (noKernel) Prunes() bool                                                   { return true }
func (noKernel) Prune(...wire.Ino)                                              {}
func (noKernel) DropNames(*op.Op, wire.Ino) bool                                { return true }
func (noKernel) DropDir(*op.Op, wire.Ino)                                       {}
func (noKernel) EndWatches(*op.Op, wire.Ino)                                    {}
func (noKernel) Policy() CachePolicy                                            { return CacheReaders }
func (noKernel) BaseBytes() int64                                               { return 0 }
func (noKernel) Written(*inode.Inode, bool, ...string)                          {}
func (noKernel) Tick(*op.Op)                                                    {}
func (noKernel) Stopped(*op.Op, int64)                                          {}
func (noKernel) ForgetAttrs([]wire.Ino)                                         {}
func (noKernel) GiveUpLease(_ *inode.Inode, _ string, ack func())               { ack() }
func (noKernel) Getattr(_ *op.Op, in *inode.Inode) (Attr, error)                { return in.Show(), nil }
func (noKernel) WriteFailed(*op.Op, *inode.Inode, extent.Range)                 {}
func (noKernel) BeforeFsync(*op.Op, *inode.Inode) error                         { return nil }
func (noKernel) AfterLock(*op.Op, *inode.Inode) error                           { return nil }
func (noKernel) WriteBackStores(*op.Op, *inode.Inode) error                     { return nil }
func (noKernel) WriteBackMappings(*op.Op) error                                 { return nil }
func (noKernel) BeforeUnlock(*op.Op) error                                      { return nil }

func (noKernel) TrustRow(*op.Op, *inode.Inode, string, *inode.Inode, *int64) time.Duration { return 0 }

func (noKernel) Bypass(_ *op.Op, _ *inode.Inode, _ extent.Range, change func() error) error {
	return change()
}

func (k noKernel) Read(o *op.Op, h *inode.Handle, r extent.Range, direct bool) ([]byte, error) {
	return k.files.Read(o, h, r, !direct)
}

func (k noKernel) Write(o *op.Op, h *inode.Handle, data []byte, off uint64, fl WriteFlags) error {
	if fl.FromMmap {
		return k.files.WritePages(o, h.Inode, data, off)
	}
	return k.files.WriteData(o, h, data, off, fl.Append)
}
