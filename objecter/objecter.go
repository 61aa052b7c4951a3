package objecter

import (
	"context"
	"errors"
	"golang.org/x/sync/semaphore"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/chain"
	"github.com/capstan-fs/capstan/internal/base/watch"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// ErrBlocklisted ends every operation of an instance that the cluster has fenced: nothing that
// was not answered before will be answered. ErrClosed ends those open at Close, ErrPoolGone
// those on objects of a pool that was removed.
var (
	ErrBlocklisted = errors.New("objecter: this instance is blocklisted")
	ErrClosed      = errors.New("objecter: closed")
	ErrPoolGone    = errors.New("objecter: the pool was removed")
)

// Maps is where the objecter learns of the cluster; *monc.Client is one.
type Maps interface {
	OSDMap() *clustermap.OSDMap
	OnMaps(func(*clustermap.OSDMap, *clustermap.FSMap))
	WaitOSDEpoch(ctx context.Context, e wire.Epoch) (*clustermap.OSDMap, error)
}

// Config of an Objecter.
type Config struct {
	Net              msgr.Network
	Maps             Maps
	Self             msgr.Peer
	Log              zerolog.Logger
	MaxInFlightBytes int // back-pressure of Do; 0: 64 MiB
	// SpreadReads is from how many bytes on a read may be served by any member of the PG, or by the
	// holders of its shards; 0: none.
	SpreadReads uint64
}

// Options of one operation.
type Options struct {
	Barrier wire.Epoch       // the OSD must have a map at least this new
	FullTry bool             // may use the reserve of a full cluster
	Granted bool             // a Claim covers the write
	Ticket  *wire.FileTicket // of the file, if the key has a path
	Tickets TicketSource     // if set, it is asked at every attempt, because tickets can be replaced

	Relocating bool // see wire.OSDRelocating

	// For snapshots and clones; see wire.OSDOp.
	Keep        *wire.Keep
	Snap, Other wire.SnapID
	Existing    bool
}

// TicketSource knows the present tickets of files.
type TicketSource interface {
	Ticket(wire.ObjectID) *wire.FileTicket
}

// Result is the OSD's answer. Errno is the operation's own failure. The data of reads is in
// Ops[i].Data and belongs to the receiver.
type Result struct {
	Errno   uint32
	Ops     []wire.ObjResult
	Version wire.Version
	// LowSpace says that a write went to a PG with a member beyond the full ratio.
	LowSpace bool
}

// Objecter is one instance's line to all OSDs.
type Objecter struct {
	cfg    Config
	room   *semaphore.Weighted
	grants grants

	mu      sync.Mutex
	m       *clustermap.OSDMap
	tid     wire.Tid
	open    map[wire.Tid]*op
	ops     chain.List[op, *op] // open ones in tid order: the first is the oldest unanswered
	lines   map[wire.OSDID][]*line
	retry   *time.Timer // ops that were told WRONG under a map no newer than ours
	hedge   *time.Timer
	idle    *time.Timer
	watch   *time.Timer
	blocked bool
	closed  bool

	resentAt time.Time                 // when a mutation that was sent more than once was last answered
	objects  map[wire.ObjectID]*object // with open operations
	ctx      context.Context
	cancel   context.CancelFunc
	wg       sync.WaitGroup
	stats    Stats

	slowLimit time.Duration
	slow      func(SlowOp)
}

// Stats counts what an Objecter did.
type Stats struct {
	Ops, Sent, Resent, Wrong uint64
	Open                     int
	// Reads sent to members that are not the primary, refused by them, and not answered in time.
	MemberReads, MemberRefused, MemberSilent uint64
	Took                                     watch.Hist // from Submit to the answer
}

// op is an open operation.
type op struct {
	tid wire.Tid
	obj wire.ObjectID
	pg  wire.PGID
	ops []wire.ObjOp
	opt Options
	at  time.Time // of Submit
	chain.Links[op]

	callback func(Result, error)
	object   *object
	crc      uint32 // of the data
	bytes    int    // written and asked for

	earlier, later *op // among the open changes of the object

	encoding sync.Mutex // held while an attempt reads ops
	over     bool       // guarded by encoding

	line       *line  // where it was or will be sent; nil: nobody can take it under the present map
	interval   uint64 // of the PG when it was sent
	sent       bool   // on line
	resent     bool
	duplicated bool // it was sent more than once
	mutates    bool
	spread     bool // any member may serve it
	atMember   bool // line is that of a member that is not the primary
	sentAt     time.Time

	shard *wire.ShardRange // to read instead of ops; its holder counts as a member
}

// New makes an Objecter. It follows cfg.Maps for ever after.
func New(cfg Config) *Objecter {
	if cfg.MaxInFlightBytes == 0 {
		cfg.MaxInFlightBytes = 64 << 20
	}
	o := &Objecter{cfg: cfg, room: semaphore.NewWeighted(int64(cfg.MaxInFlightBytes)), m: &clustermap.OSDMap{},
		open: map[wire.Tid]*op{}, lines: map[wire.OSDID][]*line{}, objects: map[wire.ObjectID]*object{}}
	o.ctx, o.cancel = context.WithCancel(context.Background())
	o.grants.init(o.m)
	cfg.Maps.OnMaps(func(m *clustermap.OSDMap, _ *clustermap.FSMap) { o.newMap(m) })
	return o
}

// Submit sends the vector and calls done exactly once with its answer, from a connection's
// goroutine: done must be short and must not block. Data of ops must not change until then.
func (o *Objecter) Submit(obj wire.ObjectID, ops []wire.ObjOp, opt Options, done func(Result, error)) {
	if len(ops) == 1 && ops[0].Kind == wire.ObjList {
		go func() { done(o.list(obj, ops[0], opt)) }()
		return
	}
	o.submit(obj, ops, opt, done)
}

// submit is Submit for a vector that concerns one PG.
func (o *Objecter) submit(obj wire.ObjectID, ops []wire.ObjOp, opt Options, done func(Result, error)) {
	q := newOp(obj, ops, opt, done)
	q.spread = opt.Snap == 0 && o.spreads(ops)
	o.start(q)
}

// start opens an operation. No lock may be held.
func (o *Objecter) start(q *op) {
	q.at = time.Now()
	o.mu.Lock()
	if gone := o.m.PoolGone(q.obj.Pool); o.closed || o.blocked || gone {
		err := ErrClosed
		switch {
		case o.blocked:
			err = ErrBlocklisted
		case gone:
			err = ErrPoolGone
		}
		o.mu.Unlock()
		q.done(Result{}, err)
		return
	}
	o.tid++
	q.tid = o.tid
	o.stats.Ops++
	o.link(q)
	if o.aim(q); q.stranded() {
		o.unlink(q)
		o.mu.Unlock()
		q.done(Result{}, errNoHolder)
		return
	}
	l := q.line
	connected := l != nil && l.conn != nil
	if connected {
		o.sendOp(q)
	}
	o.mu.Unlock()
	if connected {
		l.flush()
	}
}

// Do is Submit for callers that wait. It first waits for room: bytes in flight are bounded. An
// operation given up by ctx may still take effect.
func (o *Objecter) Do(ctx context.Context, obj wire.ObjectID, ops []wire.ObjOp, opt Options) (Result, error) {
	size := int64(512)
	for i := range ops {
		size += int64(len(ops[i].Data))
		if ops[i].Kind == wire.ObjRead {
			size += int64(min(ops[i].Len, wire.MaxOpData))
		}
	}
	size = min(size, int64(o.cfg.MaxInFlightBytes))
	if err := o.room.Acquire(ctx, size); err != nil {
		return Result{}, err
	}
	defer o.room.Release(size)
	type answer struct {
		r   Result
		err error
	}
	ch := make(chan answer, 1)
	o.Submit(obj, ops, opt, func(r Result, err error) { ch <- answer{r, err} })
	select {
	case a := <-ch:
		return a.r, a.err
	case <-ctx.Done():
		return Result{}, ctx.Err()
	}
}

// Stats returns the counters.
func (o *Objecter) Stats() Stats {
	o.mu.Lock()
	defer o.mu.Unlock()
	s := o.stats
	s.Open = len(o.open)
	return s
}

// Close ends all open operations with ErrClosed and all connections.
func (o *Objecter) Close() {
	o.mu.Lock()
	if o.closed {
		o.mu.Unlock()
		return
	}
	o.closed = true
	o.grants.stop()
	o.cancel()
	if o.retry != nil {
		o.retry.Stop()
	}
	if o.hedge != nil {
		o.hedge.Stop()
	}
	if o.idle != nil {
		o.idle.Stop()
	}
	if o.watch != nil {
		o.watch.Stop()
	}
	hangUp := o.sayGoodbye(o.allLines())
	o.lines = map[wire.OSDID][]*line{}
	all := o.takeAll()
	o.mu.Unlock()
	hangUp()
	for _, q := range all {
		q.done(Result{}, ErrClosed)
	}
	o.wg.Wait()
}

// Waiting names the PG of an open op on an object that about picks: the oldest that no OSD can
// take at present, else the oldest.
func (o *Objecter) Waiting(about func(wire.ObjectID) bool) (pg wire.PGID, ok bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for q := o.ops.First(); q != nil; q = q.Next() {
		if !about(q.obj) || ok && q.line != nil {
			continue
		}
		if pg, ok = q.pg, true; q.line == nil {
			break
		}
	}
	return pg, ok
}

func (o *Objecter) link(q *op) {
	o.open[q.tid] = q
	o.ops.Add(q)
	if q.object = o.objects[q.obj]; q.object == nil {
		q.object = &object{}
		o.objects[q.obj] = q.object
	}
	if q.object.open++; q.mutates {
		q.object.addChange(q)
	}
}

func (o *Objecter) unlink(q *op) {
	if q.mutates {
		q.object.removeChange(q)
	}
	if q.object.open--; q.object.open == 0 {
		delete(o.objects, q.obj)
	}
	q.moveTo(nil)
	delete(o.open, q.tid)
	o.ops.Remove(q)
}

func (o *Objecter) takeAll() (all []*op) {
	for q := o.ops.First(); q != nil; q = q.Next() {
		all = append(all, q)
	}
	o.ops = chain.List[op, *op]{}
	clear(o.open)
	clear(o.objects)
	return all
}

// aim finds the primary of the op's PG under the present map.
func (o *Objecter) aim(q *op) {
	q.moveTo(nil)
	q.sent, q.atMember = false, false
	q.pg = o.m.PGOf(q.obj)
	cfg, ok := o.m.Config(q.pg)
	if q.shard != nil {
		q.moveTo(o.holderLine(q))
		q.interval, q.atMember = cfg.Interval, true
		return
	}
	if !ok || cfg.Primary == wire.NoOSD {
		return
	}
	d, ok := o.m.OSD(cfg.Primary)
	if !ok || !d.Up {
		return
	}
	q.interval = cfg.Interval
	if q.moveTo(o.memberFor(q, cfg)); q.line != nil {
		q.atMember = true
		return
	}
	q.moveTo(o.primaryLine(q.object, d))
}

// sendOp queues q on its line, which is connected. Its epoch is the map's: what the OSD answers
// must hold at least under what this instance knows; a barrier beyond that as well.
func (o *Objecter) sendOp(q *op) {
	var flags wire.OSDOpFlags
	if q.opt.FullTry {
		flags |= wire.OSDFullTry
	}
	if q.opt.Granted {
		flags |= wire.OSDGranted
	}
	if q.opt.Relocating {
		flags |= wire.OSDRelocating
	}
	if q.atMember {
		flags |= wire.OSDAnyMember
		q.sentAt = time.Now()
		o.stats.MemberReads++
		o.armPatience()
	}
	flags |= o.locateFlags(q)
	o.armWatch()
	o.stats.Sent++
	if q.resent {
		flags |= wire.OSDResent
		o.stats.Resent++
		q.duplicated = true
	}
	q.line.wrote = q.line.wrote || q.mutates
	if q.opt.Existing {
		flags |= wire.OSDExisting
	}
	m := wire.OSDOp{Epoch: max(o.m.Epoch, q.opt.Barrier), Oldest: o.ops.First().tid, PG: q.pg, Object: q.obj.Name, Flags: flags, Ops: q.ops, Ticket: q.opt.Ticket,
		Keep: q.opt.Keep, Snap: q.opt.Snap, Other: q.opt.Other, Shard: q.shard, After: q.after(), MadeBy: o.m.Seen().MadeBy}
	if m.Epoch > o.m.Epoch {
		m.MapEpoch = o.m.Epoch
	}
	if q.resent { // only the wall clock runs on while the machine sleeps
		m.AgeSeconds = uint32(max(time.Since(q.at), time.Since(q.at.Round(0))) / time.Second)
	}
	q.sent, q.resent = true, true
	q.line.out.add(attempt{q, m})
}

// newMap aims every open op again whose primary or interval changed, in tid order.
func (o *Objecter) newMap(m *clustermap.OSDMap) {
	o.mu.Lock()
	if o.closed || m == nil || m.Epoch <= o.m.Epoch && !m.Diverges(o.m) {
		o.mu.Unlock()
		return
	}
	old := o.m
	o.m = m
	// What other monitors have granted this instance, such as a rank, does not hold in this history.
	if m.Diverges(old) || m.IsBlocklisted(o.cfg.Self.Instance) || old.Epoch != 0 && m.MissedFence(old.Epoch) {
		o.fence()
		return
	}
	o.grants.follow(m)
	var drop []*msgr.Conn
	for _, l := range o.allLines() {
		id := l.id
		if d, ok := m.OSD(id); !ok || !d.Up || d.Instance != l.inst || d.BootEpoch != old.OSDs[id].BootEpoch {
			if l.conn != nil {
				drop = append(drop, l.conn)
			}
			l.drop()
		}
	}
	var gone []*op
	for q := o.ops.First(); q != nil; q = q.Next() {
		if m.PoolGone(q.obj.Pool) {
			gone = append(gone, q)
		}
	}
	for _, q := range gone {
		o.unlink(q)
	}
	o.resend(func(q *op) bool {
		cfg, _ := m.Config(q.pg)
		return q.line == nil || q.line.dead.Load() || !q.sent || cfg.Interval != q.interval || m.PGOf(q.obj) != q.pg
	})
	for _, c := range drop {
		c.Close()
	}
	for _, q := range gone {
		q.done(Result{}, ErrPoolGone)
	}
}

// resend aims and sends the open ops that which picks; called with mu held, returns without it.
func (o *Objecter) resend(which func(*op) bool) {
	var touched []*line
	var stranded []*op
	for q := o.ops.First(); q != nil; q = q.Next() {
		if !which(q) {
			continue
		}
		if o.aim(q); q.stranded() {
			stranded = append(stranded, q)
		}
		if q.line != nil && q.line.conn != nil {
			o.sendOp(q)
			if !slices.Contains(touched, q.line) {
				touched = append(touched, q.line)
			}
		}
	}
	for _, q := range stranded {
		o.unlink(q)
	}
	o.mu.Unlock()
	for _, l := range touched {
		l.flush()
	}
	for _, q := range stranded {
		q.done(Result{}, errNoHolder)
	}
}

// fence ends everything; called with mu held, returns without it.
func (o *Objecter) fence() {
	o.blocked = true
	o.grants.stop()
	all := o.takeAll()
	o.mu.Unlock()
	for _, q := range all {
		q.done(Result{}, ErrBlocklisted)
	}
}

// armRetry sends what is unsent once more in a moment.
func (o *Objecter) armRetry() {
	if o.retry != nil || o.closed {
		return
	}
	o.retry = time.AfterFunc(50*time.Millisecond, func() {
		o.mu.Lock()
		o.retry = nil
		if o.closed {
			o.mu.Unlock()
			return
		}
		connected := slices.DeleteFunc(o.allLines(), func(l *line) bool { return l.conn == nil })
		o.resend(withLaterChanges(func(q *op) bool { return !q.sent }))
		for _, l := range connected {
			l.flush()
		}
	})
}

// answered is called for every frame of an OSD.
func (o *Objecter) answered(l *line, f *msgr.Frame) {
	if g, ok := f.Msg.(*wire.SpaceGrant); ok {
		o.granted(l, g)
		return
	}
	r, ok := f.Msg.(*wire.OSDReply)
	if !ok {
		return
	}
	o.mu.Lock()
	q := o.open[wire.Tid(f.Tid)]
	if q == nil {
		o.mu.Unlock()
		return
	}
	switch r.Status {
	case wire.OSDBlocklisted:
		o.fence()
		return
	case wire.OSDWrong:
		if q.atMember && q.line == l {
			o.refused(q, l)
			return
		}
		o.stats.Wrong++
		if q.line == l {
			q.sent = false
		}
		if r.Epoch > o.m.Epoch {
			o.want(r.Epoch)
		} else {
			o.armRetry()
		}
		o.mu.Unlock()
		return
	}
	if q.mutates && q.duplicated {
		o.resentAt = time.Now()
	}
	o.unlink(q)
	s, slow := o.ended(q, l)
	tell := o.slow
	o.mu.Unlock()
	if slow {
		tell(s)
	}
	if len(r.Shards) > 0 {
		o.readDirect(q, r)
		return
	}
	res := Result{Errno: r.Errno, Ops: r.Ops, Version: r.Version, LowSpace: r.LowSpace}
	if len(f.Data) > 0 {
		data := f.Retain()
		if err := wire.CutResultData(res.Ops, data); err != nil {
			q.done(Result{}, err)
			return
		}
		if len(res.Ops) == 1 { // msgr.Recycle knows a buffer by its capacity
			res.Ops[0].Data = data[:len(res.Ops[0].Data)]
		}
	}
	q.done(res, nil)
}

// want fetches a newer map in the background; OnMaps brings it.
func (o *Objecter) want(e wire.Epoch) {
	o.wg.Add(1)
	go func() {
		defer o.wg.Done()
		o.cfg.Maps.WaitOSDEpoch(o.ctx, e)
	}()
}
