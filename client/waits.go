package client

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/internal/base/watch"
	"github.com/capstan-fs/capstan/objecter"
)

// Waiting is one operation that sleeps in a mount.
type Waiting struct {
	PID     uint32 `json:"pid"` // thread that made the system call; 0: this mount itself
	Op      string `json:"op"`  // FUSE request
	Ino     string `json:"ino"`
	SinceMs int64  `json:"since_ms"`
	For     string `json:"for"`           // request, caps, range, safe, osd, turn, kernel, rate, local
	On      string `json:"on"`            // the same in words
	On2     string `json:"on_ino"`        // inode that the wait is about
	Tid     uint64 `json:"tid,omitempty"` // request
	Bits    string `json:"caps,omitempty"`
	Path    string `json:"path,omitempty"` // where Ino was last seen, below the mountpoint
}

// Giving is a revoke that the mount is working off.
type Giving struct {
	Ino     string `json:"ino"`
	Caps    string `json:"caps"`
	SinceMs int64  `json:"since_ms"`
	Writes  int    `json:"writes"` // under way, which must end first
	Reads   int    `json:"reads"`
	Parked  int    `json:"parked"` // writers that wait for caps and may own pages
	On      string `json:"on"`
}

// SessionReport is one session of a mount.
type SessionReport struct {
	Rank    int32  `json:"rank"`
	State   string `json:"session"` // none, opening, reconnecting, open
	With    string `json:"with"`    // instance
	ValidMs int64  `json:"valid_ms"`
	Kept    int    `json:"kept"` // requests and flushes that are not safe yet
}

// Report is everything that waits in a mount. Session, Rank and ValidMs are those of rank 0.
type Report struct {
	Client   string            `json:"client"`  // instance, as the rank and the OSDs know it
	Session  string            `json:"session"` // none, opening, reconnecting, open
	Rank     string            `json:"rank"`    // instance it is with
	ValidMs  int64             `json:"valid_ms"`
	Sessions []SessionReport   `json:"sessions"` // of each rank, 0 included
	Waits    []Waiting         `json:"waits"`
	Giving   []Giving          `json:"giving"`
	Objects  []objecter.OpenOp `json:"objects"`
}

// Metrics is what /metrics shows of a client, at one moment.
type Metrics struct {
	Waits               map[string]watch.Hist // by what was waited for
	Inodes, Open, Dirty int
	Kept                int // requests and flushes that are not safe yet
	Revoking            int
	ValidMs             int64
	Lives               uint64 // of the session: more than 1 after an eviction
	Slow                uint64
	Async               uint64 // operations completed under a delegation
	Objects             objecter.Stats

	PrefetchUsed, PrefetchWasted uint64 // bytes of files that were read ahead of their open

	DiskHit, DiskMissed, DiskStored uint64 // bytes, of the disk cache
	DiskErrors                      uint64
	Woken                           uint64 // dormant caps that were used again

	SampleHit    uint64 // bytes that ReadPath has found in memory
	SampleMemory int64

	LocalLocks uint64 // locks and unlocks that needed no rank

	PendingLosses int // that make a sync fail
}

// Stats of a mount, for people and tests.
type Stats struct {
	Buffered       int64  `json:"buffered_bytes"`  // that the store does not have
	Flying         int64  `json:"flying_bytes"`    // … on their way there
	Files          int    `json:"buffered_files"`  // that have some
	WritesBuffered uint64 `json:"writes_buffered"` // since the start
	WritesThrough  uint64 `json:"writes_through"`  // … that went to the store before write() returned
	Flights        uint64 `json:"flights"`         // … that carried buffered bytes
	Losses         uint64 `json:"flights_lost"`
	Memory         int64  `json:"dirty_memory_bytes"` // what counts against dirty_max
	PeakMemory     int64  `json:"dirty_memory_peak_bytes"`
	PageBases      int64  `json:"page_base_bytes"` // copies of mapped pages
}

// Waits reports what waits.
func (c *Client) Waits() Report {
	o := c.env.BeginExclusive(nil)
	r := Report{Client: c.sessions.Instance.String(), Waits: []Waiting{}, Giving: []Giving{}, Objects: []objecter.OpenOp{}}
	for _, w := range c.env.Waits.All() {
		x := Waiting{PID: w.PID, Op: w.Op, Ino: w.Ino.String(), SinceMs: time.Since(w.Since).Milliseconds(),
			For: w.Why.Kind.String(), On: w.Why.Owner()}
		if w.Why.Call != nil {
			_, req := w.Why.Call.Sent()
			x.Tid, x.On2 = uint64(req.Tid), req.Ino.String()
		} else if w.Why.Ino != 0 {
			x.On2 = w.Why.Ino.String()
		}
		if w.Why.Bits != 0 {
			x.Bits = w.Why.Bits.String()
		}
		if in := c.inodes.Get(w.Ino); in != nil {
			x.Path = in.Path()
		}
		r.Waits = append(r.Waits, x)
	}
	for _, s := range c.sessions.All() {
		r.Sessions = append(r.Sessions, SessionReport{Rank: int32(s.Rank), State: s.State(), With: s.Holder.String(),
			ValidMs: (s.Valid - c.env.Now()) / 1e6, Kept: len(s.Kept())})
	}
	r.Session, r.Rank, r.ValidMs = r.Sessions[0].State, r.Sessions[0].With, r.Sessions[0].ValidMs
	for in, since := range c.caps.Revokes() {
		g := Giving{Ino: in.Ino.String(), Caps: in.Cap.Leaving().String(), SinceMs: time.Since(since).Milliseconds(),
			Writes: in.Use.Writes(), Reads: in.Use.Reads(), Parked: in.Use.ParkedWrites(),
			On: fmt.Sprintf("this host's kernel, to drop its pages of ino %v, or data to be written back", in.Ino)}
		if g.Writes+g.Reads > 0 {
			g.On = fmt.Sprintf("the OSDs: %d writes and %d reads of ino %v are under way", g.Writes, g.Reads, in.Ino)
		}
		r.Giving = append(r.Giving, g)
	}
	objects, connected := c.store.Granter.(netObjects)
	if o.End(); connected {
		r.Objects = objects.Open(1000)
	}
	return r
}

// SharedMappings lists the first 64 files that were changed through a mapping while another host had them open.
// A lock in their mapped bytes holds on one host only.
func (c *Client) SharedMappings() []string {
	o := c.env.BeginExclusive(nil)
	defer o.End()
	if cache := c.mounted(); cache != nil {
		return cache.SharedMappings()
	}
	return []string{}
}

// SetSlow makes the client log and keep waits that take longer than limit; 0: none.
func (c *Client) SetSlow(limit time.Duration) { c.env.Waits.Limit.Store(int64(limit)) }

// Slow is what it kept.
func (c *Client) Slow() watch.Report {
	return c.env.Waits.Slow.Report(time.Duration(c.env.Waits.Limit.Load()))
}

// Metrics reads the counters.
func (c *Client) Metrics() Metrics {
	o := c.env.BeginExclusive(nil)
	m := Metrics{Waits: c.env.Waits.Durations(), Slow: c.env.Waits.Slow.Total(), Inodes: c.inodes.Len(),
		Open: int(c.files.OpenFiles.Load()), Revoking: len(c.caps.Revokes()), Lives: c.sessions.Life,
		ValidMs: (c.sessions.With(0).Valid - c.env.Now()) / 1e6, Async: c.changes.Ops.Load()}
	for _, s := range c.sessions.All() {
		m.Kept += len(s.Kept())
	}
	o.SetExclusive(false)
	m.Dirty = c.dirtyFiles(o)
	disk := c.files.Disk.Stats()
	m.DiskHit, m.DiskMissed, m.DiskStored, m.DiskErrors, m.Woken = disk.Hit, disk.Missed, disk.Stored, disk.Errors, c.walk.Dormant.Woken.Load()
	m.PendingLosses = c.env.Losses.Pending()
	m.LocalLocks = c.locks.Local.Load()
	samples := c.samples.Stats()
	m.SampleHit, m.SampleMemory = samples.Hit, samples.Memory
	m.PrefetchUsed, m.PrefetchWasted = c.walk.Bytes()
	objects, connected := c.store.Granter.(netObjects)
	if o.End(); connected {
		m.Objects = objects.Stats()
	}
	return m
}

func (c *Client) dirtyFiles(o *op.Op) (n int) {
	for in := range c.inodes.Active.Each(o) {
		if in.Dirty.Unsent() {
			n++
		}
	}
	return n
}

// Stats looks at what is held back.
func (c *Client) Stats() Stats {
	defer c.env.Begin(nil).End()
	used, peak := c.data.Budget.Used()
	lost := c.env.Losses.Failures()
	return Stats{used.Bytes, used.Flying, c.data.Files.Len(), c.data.Budget.Seq(), c.data.Through.Load(),
		c.data.Flights.Load(), lost, used.Memory, peak, c.kernel.BaseBytes()}
}

// DirtyLimit is the memory that writes may take: dirty_max, or its stand-in if nothing is buffered.
func (c *Client) DirtyLimit() int64 { return c.data.Budget.Limit() }

// Durable reports whether all changes are durable, apart from access times.
func (c *Client) Durable() bool {
	o := c.env.BeginExclusive(nil)
	defer o.End()
	unsafe := func(s *session.Session) bool { return s.Unsafe() != 0 }
	return c.data.Files.Len() == 0 && !slices.ContainsFunc(c.sessions.All(), unsafe) && c.dirtyFiles(o) == 0
}

// FlushStall is how long write-back may stand still before an unmount stops waiting for it.
const FlushStall = 20 * time.Second

// WhileFlushing returns a context that outlasts ctx for as long as write-back makes progress. A
// fixed limit would lose data on a slow link.
func (c *Client) WhileFlushing(ctx context.Context) (context.Context, context.CancelFunc) {
	longer, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		defer cancel()
		for at := &c.data.StoredAt; longer.Err() == nil && at.Load() != 0 && c.env.Now()-at.Load() < int64(FlushStall); {
			time.Sleep(100 * time.Millisecond)
		}
	})
	return longer, func() { stop(); cancel() }
}

// RankTime returns the time by the clock of rank 0, which is never later than that clock. It
// reports false if the rank is older than version 0.3.0.
func (c *Client) RankTime() (time.Time, bool) {
	defer c.env.Begin(nil).End()
	return c.sessions.With(0).Clock.At(c.env.Now())
}
