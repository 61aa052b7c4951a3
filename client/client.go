package client

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/client/internal/atime"
	"github.com/capstan-fs/capstan/client/internal/borrow"
	"github.com/capstan-fs/capstan/client/internal/capability"
	"github.com/capstan-fs/capstan/client/internal/delegation"
	"github.com/capstan-fs/capstan/client/internal/fileio"
	"github.com/capstan-fs/capstan/client/internal/filelock"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/loss"
	"github.com/capstan-fs/capstan/client/internal/namespace"
	"github.com/capstan-fs/capstan/client/internal/objio"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/pace"
	"github.com/capstan-fs/capstan/client/internal/pathread"
	"github.com/capstan-fs/capstan/client/internal/permission"
	"github.com/capstan-fs/capstan/client/internal/prefetch"
	"github.com/capstan-fs/capstan/client/internal/quota"
	"github.com/capstan-fs/capstan/client/internal/recovery"
	"github.com/capstan-fs/capstan/client/internal/request"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/client/internal/snapview"
	"github.com/capstan-fs/capstan/client/internal/ticket"
	"github.com/capstan-fs/capstan/client/internal/trim"
	"github.com/capstan-fs/capstan/client/internal/watch"
	"github.com/capstan-fs/capstan/client/internal/writeback"
	"github.com/capstan-fs/capstan/internal/base/boottime"
	"github.com/capstan-fs/capstan/internal/base/wrong"
	"github.com/capstan-fs/capstan/wire"
)

// Config of a Client.
type Config struct {
	Cluster Cluster
	Host    string // for people: host name and mountpoint
	Log     zerolog.Logger
	Wrong   wrong.Set // seeded bugs, for scoring test suites
	MaxIdle int       // inodes kept that the kernel has forgotten; 0: 8192

	DirtyExpire  time.Duration // buffered data and times are durable after this; 0: 1 s
	DirtyMax     int64         // bytes buffered at most, of all files; 0: 64 MiB; negative: none
	DirtyCeiling int64         // to which a fast or long link may raise DirtyMax; 0: it stays
	ReadAheadMax int64         // bytes by which the read cache may grow to fill a fast or long link; 0: none
	WantedDelay  time.Duration // an open file without I/O for so long wants no caps any more; 0: 5 s

	CacheDir    string // keeps file data on a local disk; empty: none does
	CacheSize   int64  // bytes there; 0: most of its free space
	CacheSecret []byte // encrypts that data, and must differ between clusters

	SampleCache int64 // bytes in which ReadPath keeps its results; 0: none

	Now func() int64 // nil: CLOCK_BOOTTIME in ns; scenes bring their own

	Identity *wire.Identity // of the key with which Cluster dials; nil: none
	Volume   string         // whose rate limit applies, if there is no key to tell
}

func (cfg *Config) setDefaults() {
	cfg.MaxIdle, cfg.DirtyMax = cmp.Or(cfg.MaxIdle, 8192), cmp.Or(cfg.DirtyMax, 64<<20)
	cfg.DirtyExpire, cfg.WantedDelay = cmp.Or(cfg.DirtyExpire, time.Second), cmp.Or(cfg.WantedDelay, 5*time.Second)
	if cfg.Now == nil {
		cfg.Now = boottime.Now
	}
}

// Client is one mount's sessions, cache and I/O. Its methods may be called from any goroutine.
type Client struct {
	cfg      Config
	env      *op.Env
	tickets  *ticket.Cache
	sessions *session.Set
	inodes   *inode.Table
	requests *request.Sender
	caps     *capability.Manager
	store    *objio.Store
	data     *writeback.Writer
	quotas   *quota.Quotas
	changes  *delegation.Manager
	permit   *permission.Checker
	atimes   *atime.Times
	trim     *trim.Trimmer
	files    *fileio.Files
	loans    *borrow.Loans
	watches  *watch.Watches
	walk     *prefetch.Walker
	locks    *filelock.Locks
	names    *namespace.Namespace
	snaps    *snapview.View
	samples  *pathread.Samples
	recovery *recovery.Recovery
	pacer    *pace.Pacer
	kernel   kernelCache
	bugs     *seededBugs // nil in production
	ticking  sync.WaitGroup
}

// New makes a client and opens its session; it returns when the rank has answered.
func New(ctx context.Context, cfg Config) (*Client, error) {
	c := newClient(cfg, session.NewInstance(cfg.Identity))
	o := c.env.BeginExclusive(&Caller{Cancel: ctx.Done()})
	c.inodes.Root = c.inodes.Ensure(wire.RootIno)
	c.inodes.Root.Ref()
	c.ticking.Go(c.runTicks)
	var err error
	s := c.sessions.With(0)
	for err == nil && !s.IsOpen() && s.Mismatch == nil {
		changed := s.Changed.Next()
		o.Unlocked(func() { err = o.Sleep(changed) })
	}
	if err != nil || s.Mismatch != nil {
		err = cmp.Or(s.Mismatch, c.sessions.Denial, ctx.Err(), err)
	}
	if o.End(); err != nil {
		c.abandon()
		return nil, err
	}
	return c, nil
}

// Instance is who this client is at present.
func (c *Client) Instance() wire.Instance {
	defer c.env.Begin(nil).End()
	return c.sessions.Instance
}

// Root is the inode at the root of the mount.
func (c *Client) Root() wire.Ino {
	defer c.env.Begin(nil).End()
	return cmp.Or(c.snaps.Top.Ino, c.inodes.Root.Ino)
}

// SetRoot makes the directory at path, as seen from the volume's root, the root of this
// client's mount, before it is mounted. Root says which it is then. The directory stays it
// wherever others move it. A symbolic link on the way is ENOTDIR: where it leads is the
// business of who mounts. The path may lead into a snapshot.
func (c *Client) SetRoot(k *Caller, path string) error {
	names := slices.DeleteFunc(strings.Split(path, "/"), func(name string) bool { return name == "" || name == "." })
	if slices.Contains(names, "..") {
		return syscall.EINVAL
	}
	if ref, isRef := wire.ParseSnapRef("/" + strings.Join(names, "/")); isRef {
		return c.enterSnapshot(k, ref)
	}
	ino := wire.RootIno
	for i, name := range names {
		e, err := c.Lookup(k, ino, name)
		if err == nil && InSnapshot(e.Ino) {
			if err := c.setLiveRoot(k, ino, path); err != nil {
				return err
			}
			return c.enterSnapshots(k, names[i+1:])
		}
		if ino != wire.RootIno {
			c.Forget(ino, 1)
		}
		if err != nil {
			return err
		}
		if ino = e.Ino; e.Attr.Mode&syscall.S_IFMT != syscall.S_IFDIR {
			c.Forget(ino, 1)
			return syscall.ENOTDIR
		}
	}
	return c.setLiveRoot(k, ino, path)
}

func (c *Client) setLiveRoot(k *Caller, ino wire.Ino, path string) error {
	if ino == wire.RootIno {
		return nil
	}
	c.pacer.SetRoot(path)
	o := c.env.BeginExclusive(k)
	defer o.End()
	in, err := c.inodes.Named(o, ino) // referenced for as long as the client lives
	if err == nil {
		defer c.inodes.Root.Unref()
		c.inodes.Root = in
		in.Kernel.Disown() // it was not the kernel that asked
	}
	return err
}

// SetAsync lets the client change directories that it uses alone before the rank has heard of it.
// Such a change is lost if the process ends within milliseconds.
func (c *Client) SetAsync(on bool) {
	c.env.Exclusively(func(*op.Op) { c.changes.Enabled, c.files.Async = on, on })
}

// ForceLazyIO makes all files lazy that are opened from now on, like CephFS's client_force_lazyio.
func (c *Client) ForceLazyIO(on bool) { c.env.Exclusively(func(*op.Op) { c.files.ForceLazy = on }) }

// Close flushes, gives everything back and ends the session. ctx bounds how long it tries. Unless the client
// is mounted, Close fails like Sync for a loss that no call has reported.
func (c *Client) Close(ctx context.Context) error {
	defer c.abandon()
	lostBefore := c.env.Losses.Failures()
	err := c.files.Flush(ctx)
	o := c.env.BeginExclusive(nil)
	defer o.End()
	for _, in := range c.data.Files.Members() {
		if in.Attr.Nlink > 0 {
			in.LoseWrites(loss.Entry{Bytes: uint64(in.Buffer.All().Bytes()), Cause: op.ErrClosed, By: in.WritersSince(0)})
		}
	}
	for _, in := range c.inodes.Active.Members() {
		in.Use.CloseAll()
		c.caps.Report(in)
	}
	for in := range c.inodes.All {
		if in.Cap.ID() != 0 && !in.Dirty.Unsent() && in.Dirty.Flushes() == 0 {
			c.caps.Release(in)
		}
	}
	c.sessions.Closing = true
	for _, s := range c.sessions.All() {
		if s.SendReleases(); s.IsOpen() {
			s.Renew() // with the last losses
			s.Send(&wire.SessionClose{})
		}
	}
	for _, s := range c.sessions.All() {
		if err == nil {
			err = s.AwaitClosed(ctx, o)
		}
	}
	// The unmount has reported a mount's earlier losses.
	if err != nil || c.env.State != nil && c.env.Losses.Failures() == lostBefore {
		return err
	}
	return c.env.Losses.Vouch(owner(), true)
}

// abandon ends the client without a word to anybody.
func (c *Client) abandon() {
	c.sessions.Stop()
	c.ticking.Wait()
	o := c.env.Begin(nil)
	objects := c.store.Granter
	o.End()
	objects.Close()
}

// runTicks flushes what is old enough, lowers what is no longer wanted, sends
// releases, renews, and notices when the process was stopped.
func (c *Client) runTicks() {
	defer c.offerTickets()()
	period := min(250*time.Millisecond, max(c.cfg.DirtyExpire/4, 5*time.Millisecond))
	ticker := time.NewTicker(period)
	defer ticker.Stop()
	for last := c.env.Now(); ; {
		select {
		case <-ticker.C:
			c.pacer.Tick()
			last = c.tick(last, int64(period))
		case <-c.env.Closed:
			return
		}
	}
}

func (c *Client) tick(last, period int64) (now int64) {
	o := c.env.Begin(nil)
	defer o.End()
	c.kernel.Tick(o)
	now, limit := c.env.Now(), c.sessions.KernelLimit()
	stopped := limit > 0 && now-last > period+limit/10
	if stopped || slices.ContainsFunc(c.sessions.All(), (*session.Session).RenewDue) {
		if o.SetExclusive(true); stopped {
			c.kernel.Stopped(o, last)
		}
		for _, s := range c.sessions.All() {
			s.Renew()
		}
		o.SetExclusive(false)
	}
	c.data.Tick(o, now)
	c.changes.Tick(o, now)
	c.caps.Tick(o, now)
	c.walk.Tick(o, now)
	c.loans.Tick(o, now)
	c.walk.Dormant.Tick(o, now)
	c.samples.Tick(now)
	c.env.SweepLosses(o, now)
	for _, s := range c.sessions.All() {
		s.SendReleases()
	}
	return now
}

// offerTickets lets the network convert the client's tickets when the cluster's CA is replaced.
func (c *Client) offerTickets() (release func()) {
	type holder interface {
		HoldTickets(func(generation uint64, exchange ticket.Exchange) error) (release func())
	}
	if cluster, ok := c.cfg.Cluster.(*netCluster); ok && c.tickets != nil {
		if n, ok := cluster.cfg.Net.(holder); ok {
			return n.HoldTickets(func(generation uint64, exchange ticket.Exchange) error {
				// Those of unused inode numbers go first: a create moves one to the cache at any time.
				if err := c.changes.RenewTickets(generation, exchange); err != nil {
					return err
				}
				defer c.env.Exclusively(func(*op.Op) { // dormant caps have old tickets too
					for _, s := range c.sessions.All() {
						c.walk.Dormant.Trim(s, 0)
					}
				})
				return c.tickets.Renew(generation, exchange)
			})
		}
	}
	return func() {}
}

// named runs f as an operation on an inode that the caller names.
func named[T any](c *Client, k *Caller, ino wire.Ino, f func(*op.Op, *inode.Inode) (T, error)) (none T, _ error) {
	o := c.env.Begin(k)
	defer o.End()
	in, err := c.inodes.Named(o, ino)
	if err != nil {
		return none, err
	}
	defer in.Unref()
	return f(o, in)
}

// do is named for a call without a result.
func (c *Client) do(k *Caller, ino wire.Ino, f func(*op.Op, *inode.Inode) error) error {
	_, err := named(c, k, ino, func(o *op.Op, in *inode.Inode) (struct{}, error) { return struct{}{}, f(o, in) })
	return err
}

// cached calls f with an inode, if that is cached.
func (c *Client) cached(ino wire.Ino, f func(*inode.Inode)) {
	o := c.env.Begin(nil)
	defer o.End()
	c.inodes.Visit(o, ino, f)
}

// on begins an operation on an open file.
func (c *Client) on(k *Caller, f *File) *op.Op {
	o := c.env.Begin(k)
	f.h.Inode.Lock(o)
	return o
}
