package client

import (
	"time"

	"github.com/capstan-fs/capstan/client/internal/atime"
	"github.com/capstan-fs/capstan/client/internal/borrow"
	"github.com/capstan-fs/capstan/client/internal/buffer"
	"github.com/capstan-fs/capstan/client/internal/capability"
	"github.com/capstan-fs/capstan/client/internal/delegation"
	"github.com/capstan-fs/capstan/client/internal/diskcache"
	"github.com/capstan-fs/capstan/client/internal/dormant"
	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/fileio"
	"github.com/capstan-fs/capstan/client/internal/filelock"
	"github.com/capstan-fs/capstan/client/internal/inline"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/namespace"
	"github.com/capstan-fs/capstan/client/internal/objio"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/pathread"
	"github.com/capstan-fs/capstan/client/internal/permission"
	"github.com/capstan-fs/capstan/client/internal/prefetch"
	"github.com/capstan-fs/capstan/client/internal/quota"
	"github.com/capstan-fs/capstan/client/internal/readahead"
	"github.com/capstan-fs/capstan/client/internal/recovery"
	"github.com/capstan-fs/capstan/client/internal/reply"
	"github.com/capstan-fs/capstan/client/internal/request"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/client/internal/snapio"
	"github.com/capstan-fs/capstan/client/internal/snapview"
	"github.com/capstan-fs/capstan/client/internal/ticket"
	"github.com/capstan-fs/capstan/client/internal/trim"
	"github.com/capstan-fs/capstan/client/internal/usage"
	"github.com/capstan-fs/capstan/client/internal/watch"
	"github.com/capstan-fs/capstan/client/internal/writeback"
	"github.com/capstan-fs/capstan/wire"
)

// kernelCache is what the components need of the kernel's cache. Only SetNotifier makes the real one, so a
// program without a mount does not link it.
type kernelCache interface {
	capability.Kernel
	delegation.Kernel
	fileio.Kernel
	namespace.Kernel
	recovery.Kernel
	trim.Kernel

	Policy() CachePolicy
	BaseBytes() int64
	Tick(o *op.Op)
	Written(dir *inode.Inode, late bool, names ...string)
	Stopped(o *op.Op, before int64)
	ForgetAttrs(inos []wire.Ino)
	GiveUpLease(dir *inode.Inode, name string, ack func())
	TrustRow(o *op.Op, dir *inode.Inode, name string, in *inode.Inode, at *int64) time.Duration
	Getattr(o *op.Op, in *inode.Inode) (Attr, error)
	Read(o *op.Op, h *inode.Handle, r extent.Range, direct bool) ([]byte, error)
	WriteFailed(o *op.Op, in *inode.Inode, r extent.Range)
	BeforeFsync(o *op.Op, in *inode.Inode) error
	AfterLock(o *op.Op, in *inode.Inode) error
	BeforeUnlock(o *op.Op) error
	WriteBackMappings(o *op.Op) error
}

// newClient connects the components. Each gets those below it, and the few calls that it makes upwards.
func newClient(cfg Config, inst wire.Instance) *Client {
	cfg.setDefaults()
	c := &Client{cfg: cfg, env: op.NewEnv(cfg.Log, cfg.Now), tickets: ticket.New(cfg.Identity)}
	env := c.env
	sessions := &session.Set{Env: env, Net: cfg.Cluster, Host: cfg.Host, Identity: cfg.Identity, Instance: inst, Life: 1,
		Mismatch: c.abandon}
	inodes := inode.NewTable(env, sessions)
	inodes.Tickets, inodes.Snapshots, inodes.WantedDelay = c.tickets, snapio.New(c.tickets), int64(cfg.WantedDelay)
	store, ahead := &objio.Store{Barrier: sessions.Barrier}, &readahead.Cache{Now: cfg.Now, Spare: cfg.ReadAheadMax}
	meters := &usage.Meters{Inodes: inodes}
	c.pacer = newPacer(c)
	requests := &request.Sender{Env: env, Sessions: sessions, Inodes: inodes, Pacer: c.pacer}
	caps := &capability.Manager{Env: env, Sessions: sessions, Inodes: inodes, Requests: requests, Store: store,
		Usage: meters, DirtyExpire: int64(cfg.DirtyExpire)}
	inlines := &inline.Cache{Inodes: inodes, Caps: caps}
	data := &writeback.Writer{Env: env, Sessions: sessions, Store: store, Caps: caps, Inline: inlines, Ahead: ahead,
		Files: inodes.NewSet(), Budget: buffer.Budget{Max: cfg.DirtyMax, Ceiling: cfg.DirtyCeiling,
			Mirrored: func() int64 { return env.State.BufferedBytes() }}}
	quotas := &quota.Quotas{Env: env, Sessions: sessions, Inodes: inodes, Requests: requests, Caps: caps, Data: data}
	replies := &reply.Applier{Env: env, Sessions: sessions, Inodes: inodes, Requests: requests, Caps: caps, Created: data.Created}
	changes := &delegation.Manager{Env: env, Sessions: sessions, Inodes: inodes, Requests: requests, Caps: caps,
		Replies: replies, Quotas: quotas, Dirs: inodes.NewSet()}
	permit := &permission.Checker{Inodes: inodes, Requests: requests, Change: changes.Change}
	atimes := &atime.Times{Inodes: inodes, Requests: requests}
	c.trim = &trim.Trimmer{Inodes: inodes, Requests: requests, Caps: caps, Data: data, Inline: inlines, Atimes: atimes,
		MaxIdle: cfg.MaxIdle, Idle: inode.List{OnlyUnused: true}, Suspects: inodes.NewSet()}
	c.files = &fileio.Files{Env: env, Sessions: sessions, Requests: requests, Caps: caps, Store: store, Data: data,
		Ahead: ahead, Inline: inlines, Quotas: quotas, Permit: permit, Atimes: atimes, Usage: meters, TryAsync: changes.TryAsync}
	c.walk = prefetch.New(requests, c.files, int64(cfg.MaxIdle/2), c.files.CacheLimit()/2)
	c.locks = &filelock.Locks{Env: env, Sessions: sessions, Inodes: inodes, Requests: requests}
	c.names = &namespace.Namespace{Env: env, Sessions: sessions, Inodes: inodes, Requests: requests, Changes: changes,
		Files: c.files, Data: data, Walk: c.walk, Quotas: quotas, Permit: permit, Atimes: atimes}
	c.snaps = &snapview.View{Env: env, Sessions: sessions, Inodes: inodes, Requests: requests, Files: c.files, Permit: permit,
		Find: c.findLive}
	c.recovery = &recovery.Recovery{Env: env, Sessions: sessions, Inodes: inodes, Requests: requests, Replies: replies,
		Caps: caps, Data: data, Quotas: quotas, Locks: c.locks, Redial: c.dialObjects}
	c.sessions, c.inodes, c.requests, c.caps, c.store, c.data = sessions, inodes, requests, caps, store, data
	c.quotas, c.changes, c.permit, c.atimes, c.trim.Prefetch = quotas, changes, permit, atimes, c.walk

	c.loans = &borrow.Loans{Caps: caps}
	requests.Read = c.loans.Read
	c.watches = watch.New(requests, c.trim.Vacate)

	env.Wrong = cfg.Wrong
	env.BeforeWait = sessions.BeforeWait
	// Messages and object writes are queued under the locks, and leave here.
	env.AfterUnlock = func() {
		sessions.Flush()
		data.Send()
	}
	sessions.Cache, inodes.Unused = &dispatcher{c.recovery, c}, c.trim.Unused
	inodes.AfterLoss = func() { go env.Exclusively(func(o *op.Op) { c.locks.StopIndexers(o) }) }
	sessions.Status = status{c}
	requests.Replies, requests.HeardAt, replies.Delegated = replies, caps.HeardAt, changes.Granted
	caps.Data, caps.Cache, caps.Delegations, caps.Quotas, caps.Inline = data, c.trim, changes, quotas, inlines.Apply
	if cfg.CacheDir != "" {
		c.files.Disk = diskcache.New(diskcache.Config{Dir: cfg.CacheDir, Size: cfg.CacheSize, Secret: cfg.CacheSecret}, cfg.Log)
		c.walk.Dormant = &dormant.Caps{Live: caps, Limit: max(cfg.ReadAheadMax, readahead.MaxBytes)}
		c.trim.Releasing = c.walk.Dormant.Retire
	}
	c.samples = pathread.NewSamples(cfg.SampleCache)
	if cfg.CacheDir != "" || cfg.SampleCache > 0 {
		sessions.Optional = wire.ClientDiskCache
	}
	inodes.AddChecks(caps.Check, data.Check, inlines.Check, ahead.Check, changes.Check, c.walk.Check,
		c.walk.Dormant.Check, c.recovery.Check)
	c.useKernel(noKernel{c.files})
	c.seedBugs()
	c.dialObjects()
	return c
}

func (c *Client) useKernel(k kernelCache) {
	c.kernel, c.caps.Kernel, c.changes.Kernel, c.files.Kernel = k, k, k, k
	c.names.Kernel, c.recovery.Kernel, c.trim.Kernel = k, k, k
}

// dialObjects gets the object store for the present instance.
func (c *Client) dialObjects() {
	if old := c.store.Granter; old != nil {
		go old.Close()
	}
	objects := c.cfg.Cluster.Objects(c.sessions.Instance)
	if n, ok := objects.(netObjects); ok {
		n.tickets, n.files, c.snaps.OSDs = c.tickets, c.inodes.Snapshots, n.o
		objects = n
	}
	c.store.Use(objects)
}

// dispatcher passes what the sessions receive to the components.
type dispatcher struct {
	*recovery.Recovery
	c *Client
}

func (d *dispatcher) Flushed(o *op.Op, u *wire.CapUpdate) { d.Caps.Flushed(o, u) }
func (d *dispatcher) Resending(u *wire.CapUpdate)         { d.Caps.Resending(u) }

func (d *dispatcher) Opened(s *session.Session, m *wire.SessionOpened) {
	d.Recovery.Opened(s, m)
	d.c.watches.Lost(s)
}

func (d *dispatcher) Reconnected(s *session.Session) {
	d.Recovery.Reconnected(s)
	d.c.watches.Lost(s)
}

func (d *dispatcher) Stopped(s *session.Session, unanswered []*session.Call) {
	d.Recovery.Stopped(s, unanswered)
	d.c.watches.Lost(s)
}

func (d *dispatcher) Evicted(o *op.Op, inherit bool) {
	d.Recovery.Evicted(o, inherit)
	d.c.watches.Lost(nil)
}

func (d *dispatcher) Message(o *op.Op, s *session.Session, m wire.Message) {
	switch c := d.c; m := m.(type) {
	case *wire.CapGrant:
		c.caps.OnCap(o, s, m)
	case *wire.LeaseRevoke:
		d.revokeLease(o, s, m)
	case *wire.AtimeNotice:
		c.kernel.ForgetAttrs(c.atimes.OnNotice(o, m))
	case *wire.Redirect:
		c.requests.OnRedirect(s, m)
	case *wire.Parted:
		c.requests.OnParted(s, m)
	case *wire.Recall:
		if m.Unused == nil && m.Vacate == nil {
			c.walk.Recalled()
			c.walk.Dormant.Trim(s, int(m.Max/4*3))
		}
		c.trim.OnRecall(s, m)
	case *wire.LoanOffer:
		c.loans.OnOffer(s, m)
	case *wire.LoanNotice:
		c.loans.OnNotice(s, m)
	case *wire.WatchNotice:
		c.watches.OnNotice(s, m)
	case *wire.QuotaNotice:
		c.quotas.OnNotice()
	case *wire.QuotaRecall:
		c.quotas.OnRecall(s, m)
	case *wire.UsageAsk:
		c.caps.Usage.OnAsk(s, m)
	case *wire.LockProbe:
		c.locks.OnProbe(s, m)
	case *wire.LocksRecall:
		c.locks.OnRecall(o, s, m)
	case *wire.LockQueued:
		c.locks.OnQueued(s, m)
	case *wire.LocksLeave:
		c.locks.OnLeave(s, m)
	default:
		c.env.Log.Warn().Stringer("type", m.WireType()).Msg("message a client does not expect")
	}
}

// revokeLease gives up one name, and says so when the kernel has too.
func (d *dispatcher) revokeLease(o *op.Op, s *session.Session, m *wire.LeaseRevoke) {
	link := s.LinkGen
	ack := func() {
		if link == s.LinkGen {
			s.Send(&wire.LeaseAck{Dir: m.Dir, Name: m.Name, Seq: m.Seq})
		}
	}
	dir := d.Inodes.LockBy(o, d.Inodes.Directory, m.Dir)
	if dir == nil || dir.Dir == nil {
		ack()
		return
	}
	dir.Dir.Timeouts.LeaseRevoked(d.Env.Now())
	dir.Dir.Names.Unlease(m.Name)
	d.c.kernel.GiveUpLease(dir, m.Name, ack)
}
