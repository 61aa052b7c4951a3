package client

import (
	"context"

	"github.com/capstan-fs/capstan/client/internal/fileio"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/kernelcache"
	"github.com/capstan-fs/capstan/client/internal/loss"
	"github.com/capstan-fs/capstan/client/internal/namespace"
	"github.com/capstan-fs/capstan/client/internal/objio"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/permission"
	"github.com/capstan-fs/capstan/client/internal/readahead"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/client/internal/takeover"
	"github.com/capstan-fs/capstan/wire"
)

// What ends a call besides the rank's own errno, which travels as syscall.Errno.
var (
	ErrInterrupted = op.ErrInterrupted
	ErrLost        = op.ErrLost
	ErrClosed      = op.ErrClosed
	ErrObject      = objio.ErrObject
	// ErrUnchecked comes from Create, for a Caller that is a Thread, together with the Entry of an
	// inode that existed and that the kernel itself must check and open.
	ErrUnchecked = permission.ErrUnchecked
	// ErrUnflushed ends a Freeze that could not make all changes durable in time.
	ErrUnflushed = takeover.ErrUnflushed
)

// What a client needs of the cluster.
type (
	Link     = session.Link
	Receiver = session.Receiver
	Ranks    = session.Ranks
	Objects  = objio.Objects
	ObjDone  = objio.Done
)

// What a client needs of a kernel. Only Notifier is required.
type (
	Notifier    = kernelcache.Notifier
	Namer       = kernelcache.Namer
	Revalidator = kernelcache.Revalidator
	Pager       = kernelcache.Pager
	NameDropper = kernelcache.NameDropper
	CachePolicy = kernelcache.Policy
)

// Cache policies.
const (
	CacheReaders    = kernelcache.Readers
	CacheLargeFiles = kernelcache.LargeFiles
	CacheMappable   = kernelcache.Mappable
)

// The arguments and results of calls.
type (
	Caller     = op.Caller
	Idmapped   = op.Idmapped
	Loan       = readahead.Loan
	Attr       = inode.Attr
	Entry      = inode.Entry
	WriteFlags = fileio.WriteFlags
	DiskShare  = fileio.DiskShare
	Removal    = namespace.Removal
	Loss       = loss.Loss
	LossReport = loss.Report
	// StoppedProgram is an entry of LossReport.Stopped.
	StoppedProgram = loss.Stopped
)

// Cluster is everything a client needs of the world outside.
type Cluster interface {
	Ranks
	Dial(ctx context.Context, addr string, self wire.Instance, r Receiver) (Link, error)
	Objects(self wire.Instance) Objects // called again with a new instance after an eviction
}

// Inode is not used by any call.
//
// Deprecated: calls name inodes by number.
type Inode struct{}

// Right names what allows an answer from the cache.
type Right string

// Rights.
const (
	NoRight     Right = ""
	ByCaps      Right = "caps"     // the shared or exclusive bit of each group asked for
	ByFs        Right = "Fs"       // Fs on the directory
	ByComplete  Right = "complete" // and all of its names are known
	ByLease     Right = "lease"    // a lease on this one name
	ByImmutable Right = "p"        // type, rdev and symlink target never change
)
