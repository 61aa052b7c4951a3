package osd

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/frames"
	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/osd/internal/acting"
	"github.com/capstan-fs/capstan/osd/internal/coder"
	"github.com/capstan-fs/capstan/osd/internal/env"
	"github.com/capstan-fs/capstan/osd/internal/lease"
	"github.com/capstan-fs/capstan/osd/internal/membership"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/osd/internal/recovery"
	"github.com/capstan-fs/capstan/osd/internal/sched"
	"github.com/capstan-fs/capstan/osd/internal/shards"
	"github.com/capstan-fs/capstan/osd/internal/space"
	"github.com/capstan-fs/capstan/osd/internal/throttle"
	"github.com/capstan-fs/capstan/wire"
)

// Fault switches a rule off, so that tests can show that its loss is noticed. Never set elsewhere.
type Fault uint64

// Seeded faults (reference §11).
const (
	FaultAckAnyInterval    = Fault(env.AckAnyInterval)    // acks of another interval are counted
	FaultNoLeaseWait       = Fault(env.NoLeaseWait)       // a new primary does not wait its lease out (R7)
	FaultOneLease          = Fault(env.OneLease)          // the lease of one member is enough (R5)
	FaultReadUncommitted   = Fault(env.ReadUncommitted)   // reads do not park behind uncommitted entries
	FaultCutNotAtomic      = Fault(env.CutNotAtomic)      // R8's cut in pieces
	FaultNoPending         = Fault(env.NoPending)         // addition proposed without needing the newcomer's acks (R9)
	FaultNoDedupCopy       = Fault(env.NoDedupCopy)       // the table is not copied to learners
	FaultNoBarrier         = Fault(env.NoBarrier)         // an op's epoch is ignored
	FaultUUIDIgnored       = Fault(env.UUIDIgnored)       // members are known by id alone (R1)
	FaultAddBeforeActive   = Fault(env.AddBeforeActive)   // additions are proposed by a primary that has not waited
	FaultAckDamaged        = Fault(env.AckDamaged)        // a member acknowledges what it wrote over a part of damaged bytes
	FaultMendStale         = Fault(env.MendStale)         // a scrub's copy is installed over what was written since
	FaultLogOfUnfilled     = Fault(env.LogOfUnfilled)     // a learner whose copy was not finished is filled by log
	FaultLogNoCut          = Fault(env.LogNoCut)          // the objects of a learner's divergent tail are taken for good
	FaultHealStale         = Fault(env.HealStale)         // a damaged object is replaced by whatever a replica has
	FaultSplitNoDedup      = Fault(env.SplitNoDedup)      // the parts of a PG begin with empty tables
	FaultSplitNotAtomic    = Fault(env.SplitNotAtomic)    // a PG is divided by a transaction for each part
	FaultSplitNoLease      = Fault(env.SplitNoLease)      // a part does not know of the lease that was given
	FaultSplitUnchecked    = Fault(env.SplitUnchecked)    // a primary takes operations on objects that its PG had before a split
	FaultMemberNoLease     = Fault(env.MemberNoLease)     // a member answers reads without a lease of the primary
	FaultMemberUncommitted = Fault(env.MemberUncommitted) // a member answers reads of objects with uncommitted entries
	FaultNoDropWait        = Fault(env.NoDropWait)        // writes commit while a dropped member may answer reads
	FaultMemberNoBarrier   = Fault(env.MemberNoBarrier)   // a member answers reads whose barrier the primary has not met
	FaultLendFreely        = Fault(env.LendFreely)        // a primary lends for longer than it holds leases itself
	FaultLendPending       = Fault(env.LendPending)       // an addition is proposed before the newcomer covers what was lent
	FaultSplitNoLent       = Fault(env.SplitNoLent)       // a part does not know of the read leases that were given
	FaultFilledLacks       = Fault(env.FilledLacks)       // a learner that was filled acknowledges what its damaged copy cannot take
	FaultFilledAhead       = Fault(env.FilledAhead)       // a learner counts as filled while copies contain what its log lacks
	FaultOmapForgotten     = Fault(env.OmapForgotten)     // a copy of an omap leaves out what cannot be read, without a word
	FaultFetchTorn         = Fault(env.FetchTorn)         // of stores: bytes that come later are those that the object has then
	FaultPendingLacks      = Fault(env.PendingLacks)      // a learner that is proposed is told that it does not count
	FaultPartsAside        = Fault(env.PartsAside)        // entries are not applied to an object that is there in parts
	FaultPartsEarly        = Fault(env.PartsEarly)        // an object is complete with its last part, whatever the log lacks
	FaultNoRoom            = Fault(env.NoRoom)            // what a store has no room for is submitted all the same
	FaultEarlyAck          = Fault(env.EarlyAck)          // a write is answered when it is in the primary's store
	FaultNoRecon           = Fault(env.NoRecon)           // a member is taken for reconciled whatever its log has
	FaultStaleCopy         = Fault(env.StaleCopy)         // a copy that was read outside the core is sent although the object has changed
	FaultScrubWritten      = Fault(env.ScrubWritten)      // a scrub compares objects that are being written

	FaultRebuildOtherBytes  = Fault(env.RebuildOtherBytes)  // a rebuilt shard differs from the one that it replaces (EC1)
	FaultShardAckEarly      = Fault(env.ShardAckEarly)      // a holder acknowledges a shard before it is durable (EC2)
	FaultEncodeStale        = Fault(env.EncodeStale)        // local blocks are freed although they were written during the encoding (EC3)
	FaultDeleteUncommitted  = Fault(env.DeleteUncommitted)  // shards are deleted before the entry that drops them commits (EC4)
	FaultSweepInFlight      = Fault(env.SweepInFlight)      // shards that are being placed count as garbage (EC4)
	FaultPartialBlockUnread = Fault(env.PartialBlockUnread) // a write over a part of a coded block loses the rest (EC5)
	FaultNoDecoding         = Fault(env.NoDecoding)         // reads do not use parity (EC6)
	FaultMoveToAnyHolder    = Fault(env.MoveToAnyHolder)    // a shard moves to an OSD that has another of its object (EC7)
	FaultNoRebuild          = Fault(env.NoRebuild)          // lost shards are not rebuilt (EC8)
	FaultNoShardSweep       = Fault(env.NoShardSweep)       // holders do not look for garbage (EC8)

	FaultDirectWithoutParity = Fault(env.DirectWithoutParity) // a direct write is logged before its parity is durable (EC2)
	FaultSweepDirect         = Fault(env.SweepDirect)         // the shards of a direct write count as garbage until it is logged (EC4)
	FaultLocateOverwritten   = Fault(env.LocateOverwritten)   // a client is sent to the shards for blocks that were written since (EC9)

	FaultCorruptFrames     = Fault(env.CorruptFrames)     // no bug: the compressor and the network corrupt some frames, which must do no harm
	FaultFramesUnverified  = Fault(env.FramesUnverified)  // new frames are stored without being expanded first (CP1)
	FaultFramesUnchecked   = Fault(env.FramesUnchecked)   // a frame that does not expand is served anyway (CP2)
	FaultCompressAtALoss   = Fault(env.CompressAtALoss)   // frames are stored whatever they save (CP4)
	FaultAttemptsForgotten = Fault(env.AttemptsForgotten) // an object that did not shrink is tried again (CP5)

	FaultPrimaryAlwaysWins = Fault(env.PrimaryAlwaysWins) // a primary whose disk has forgotten writes overwrites the others (R10)
	FaultRepairByVersion   = Fault(env.RepairByVersion)   // only a copy of the same version repairs a block (R11)
	FaultNoReadBack        = Fault(env.NoReadBack)        // a former member deletes its copy without asking (R12)
	FaultHistoryIgnored    = Fault(env.HistoryIgnored)    // an older copy repairs a block or key that was written since (R11)
	FaultNoSources         = Fault(env.NoSources)         // a layer does not record where its unreadable pieces are from (R11)
	FaultKeysTrusted       = Fault(env.KeysTrusted)       // a bad pair is repaired only by its key, which may have changed
	FaultShardsFailWhole   = Fault(env.ShardsFailWhole)   // one bad block makes a whole shard unusable
)

// Config of a core. Durations are nanoseconds; zero takes the default.
type Config struct {
	ID       wire.OSDID
	Instance wire.Instance
	// Stored is what Store calls when transaction seq of pg is durable: the shell turns it into
	// an event EvStored. It must not call the core.
	Stored func(pg wire.PGID, seq uint64, err error)

	LeaseNs     int64 // L, 2 s
	GraceNs     int64 // repl_grace: no ack for so long makes a proposal to drop, 3 s
	ReconNs     int64 // the same for a reconciliation, 8 s
	ResendNs    int64 // 300 ms
	HeartbeatNs int64 // a peer silent for so long is pinged, 1 s; reported after 4 of them
	ScrubNs     int64 // between deep scrubs of a PG that begin by themselves; 0: none do
	LogKeep     int   // entries of log kept, 256; 8 times as many while a replica is away
	// RecoveryBytes limits what is copied to learners in a second while clients have operations.
	// 0: only the disk and the clients' latency do.
	RecoveryBytes int64
	OmapPart      int   // bytes of an omap that are copied at a time, 4 MiB; twice as many are sent whole
	AheadFrom     int   // ignored: all objects are read outside the core
	StrayNs       int64 // a PG that this OSD has left is removed after so long, 60 s
	SlowNs        int64 // operations that take longer are told of; 0: none
	Faults        Fault

	// AnnounceNs is how long a PG must rest before its members store that its last entries are
	// committed. 0: only the next write stores that.
	AnnounceNs int64

	// CodeAfterNs is how long an object of an erasure-coded pool must go unwritten before it is
	// encoded, 10 minutes. Objects of less than CodeFromBytes stay replicated, 128 KiB.
	CodeAfterNs, CodeFromBytes int64
	// DirectFromBytes is the size from which an object that is written whole is encoded at once, 1 MiB.
	DirectFromBytes int64
	// FrameBytes is the size of the frames in which objects are compressed, 64 KiB. It must be a
	// multiple of 4 KiB, and no larger than that default.
	FrameBytes int64
	// Computing, if set, is called outside the core before a job that keeps a processor busy.
	Computing func()

	// Logged and Committed, when not nil, see every entry that gets a version here, and every one
	// that this primary commits; for checkers.
	Logged, Committed func(pg wire.PGID, h *wire.LogEntry)

	// Buffer makes room for n bytes of a reply or shard, with any contents; nil: make.
	Buffer func(n int) []byte

	// StartFetches, if set, gets the Fetches gathered so far before a step calls Store.Submit or
	// Store.Split. Those may wait for reads that have begun. It must not call the core.
	StartFetches func([]Fetch)

	// UpSet says where replicas should be; nil: the map's CRUSH. Sim has its own.
	UpSet func(*clustermap.OSDMap, wire.PGID) []wire.OSDID
}

func (c *Config) defaults() {
	def := func(p *int64, v int64) {
		if *p == 0 {
			*p = v
		}
	}
	if c.Computing == nil {
		c.Computing = func() {}
	}
	def(&c.FrameBytes, frames.MaxFrameBytes)
	def(&c.LeaseNs, 2e9)
	def(&c.GraceNs, 3e9)
	def(&c.ReconNs, 8e9)
	def(&c.ResendNs, 300e6)
	def(&c.HeartbeatNs, 1e9)
	def(&c.StrayNs, 60e9)
	def(&c.CodeAfterNs, 600e9)
	def(&c.CodeFromBytes, frames.MinObjectBytes)
	def(&c.DirectFromBytes, 1<<20)
	if c.Buffer == nil {
		c.Buffer = func(n int) []byte { return make([]byte, n) }
	}
	if c.UpSet == nil {
		c.UpSet = (*clustermap.OSDMap).UpSet
	}
	if c.OmapPart == 0 {
		c.OmapPart = 4 << 20
	}
	if c.LogKeep == 0 {
		c.LogKeep = 256
	}
}

// ConnID is the shell's name for a client connection; never reused.
type ConnID uint64

// EventKind says which fields of an Event are set.
type EventKind uint8

// Events.
const (
	EvTick       EventKind = iota + 1 // about every 100 ms; Unix
	EvOp                              // Conn, From, Tid, Msg *wire.OSDOp, Data (owned by the core)
	EvConnClosed                      // Conn
	EvPeer                            // From, Msg, Data (owned by the core unless Lent)
	EvMap                             // Map
	EvStored                          // PG, Seq
	EvFetched                         // Seq: Fetch.ID, Got (owned by the core, from Config.Buffer), CRC, Bad, Answered
)

// Event is one thing that happened at Now, on the OSD's own clock: monotone, running on in sleep.
type Event struct {
	Kind EventKind
	Now  int64
	Unix int64 // the wall clock in nanoseconds, for the dates of scrubs; 0: Now
	Conn ConnID
	From wire.Instance
	Tid  wire.Tid
	Msg  wire.Message
	Data []byte
	Sums []uint32 // of the whole blocks of Data, when they are known
	Lent bool     // Data is valid until Step returns; only for a *wire.Repl of fewer bytes than LendBelow, and a Store that keeps none of it
	Map  *clustermap.OSDMap
	PG   wire.PGID
	Seq  uint64
	Got  [][]byte
	CRC  uint32 // crc32c of Got when that is one slice
	Bad  bool   // a Later has failed, and Got is what the others gave

	Answered bool // the shell has sent Fetch.Reply
}

// Send is a message to a peer OSD, best effort.
type Send struct {
	To   wire.OSDID
	Msg  wire.Message
	Data [][]byte

	Summed bool // CRC is the crc32c of Data
	CRC    uint32
}

// OrderedIn returns the PG of a primary's message, which should not overtake the earlier ones of that PG.
func (s *Send) OrderedIn() (pg wire.PGID, ok bool) {
	pg, _, _ = route(s.Msg)
	return pg, fromPrimary(s.Msg)
}

// Reply answers a client.
type Reply struct {
	Conn ConnID
	Tid  wire.Tid
	Msg  *wire.OSDReply
	Data [][]byte
	Own  bool // Data came from Config.Buffer, and nobody else knows it

	Summed bool // CRC is the crc32c of Data, which is one slice
	CRC    uint32
}

// Proposal is a compare-and-set of a PG's configuration at the monitors (M1).
type Proposal struct {
	PG       wire.PGID
	Expected uint64 // interval
	InSync   []clustermap.Member
	Primary  wire.OSDID
	Learners []clustermap.Member
	Reason   string
	Silent   bool // see wire.PGCAS

	Alone    *wire.Version       // likewise
	Compared []clustermap.Member // likewise
	Partial  bool                // likewise
}

// Effects is what the shell must do; valid until the next Step.
type Effects struct {
	Sends     []Send
	Replies   []Reply
	Fetches   []Fetch
	Proposals []Proposal
	Failures  []wire.OSDID // silent peers, to be reported to the monitors
	Slow      []SlowOp     // for the log
	Free      [][]byte     // of Event.Data or Config.Buffer: it is durable, and no message refers to it any more
	WantEpoch wire.Epoch   // fetch a map at least this new; 0: none wanted
}

// OSD is the core.
type OSD struct {
	cfg    Config
	env    env.Env
	rules  rules
	store  Store
	space  *space.Tracker
	disk   *sched.Scheduler
	window recovery.Window
	holder *shards.Holder
	coders *coder.Shared
	lives  bool // the map contains this boot (R2)
	pgs    map[wire.PGID]*pg
	order  []*pg // sorted by id
	dirty  []*pg // with something for Flush to assemble

	clientGate *throttle.Gate[wire.Instance]
	intake     intake
	delayed    uint64 // writes that have waited at either
	progress   membership.Progress

	fetches    map[uint64]*fetching
	jobs       map[uint64]*job
	fetchID    uint64
	waitMap    []*op // ops whose barrier is ahead of the map
	later      []Event
	heard      map[wire.OSDID]int64
	nextPing   int64
	announceAt int64
	ticked     int64
	wantLeases bool
	wantReads  []*pg // members that want a read lease
	eff        Effects
	latency    Latency
}

// Stats counts what the core did.
type Stats struct {
	Ops, Reads, Writes, Resent, DedupHits, Parked, Repls, Recons, Copied uint64
	Strays                                                               uint64 // PGs removed that this OSD had left
	Splits                                                               uint64 // PGs divided
	MemberReads, MemberRefused, Lent                                     uint64 // reads answered, and left to the primary, as a member; read leases given
	Fetched                                                              uint64 // reads that waited for the disk beside the core
	CopiedParts                                                          uint64 // of large omaps
	ByLog, CopiedBytes                                                   uint64 // learners that were filled by log, bytes of copies to learners
	Damaged, Healed, Mended                                              uint64 // own copies found damaged, replaced by good ones; members' copies replaced

	// Whole objects that were encoded as they were written, those that were replicated instead, and
	// ranges of shards that were sent straight to clients.
	DirectWrites, DirectFallbacks, DirectReads uint64 `json:",omitempty"`
	// Objects that were compressed, those that did not shrink, and frames that did not expand.
	Compressed, Incompressible, CorruptFrames uint64 `json:",omitempty"`
	// Forgotten counts the PGs in which this OSD's disk was found to lack acknowledged writes.
	Forgotten uint64 `json:",omitempty"`
}

// New is Open for a store that is known to be sound. It panics on any other.
func New(cfg Config, st Store, now int64) *OSD {
	o, err := Open(cfg, st, now)
	must.NoErr(err, "open the store")
	return o
}

// Open makes the core over an opened store, at time now. It fails if a PG has a record that it cannot
// decode: without that record the OSD could repeat a write, or serve an incomplete copy.
func Open(cfg Config, st Store, now int64) (*OSD, error) {
	cfg.defaults()
	o := &OSD{cfg: cfg, store: st, pgs: map[wire.PGID]*pg{}, heard: map[wire.OSDID]int64{},
		fetches: map[uint64]*fetching{}, jobs: map[uint64]*job{}}
	o.env = env.Env{ID: cfg.ID, Instance: cfg.Instance, UUID: st.UUID(), Now: now, Unix: now, Map: &clustermap.OSDMap{},
		LeaseNs: cfg.LeaseNs, GraceNs: cfg.GraceNs, ReconNs: cfg.ReconNs, ResendNs: cfg.ResendNs,
		LogKeep: cfg.LogKeep, OmapPart: cfg.OmapPart, IsSelf: o.isSelf, Out: output{&o.eff}}
	if !st.Fresh() {
		o.env.BootLease = now + lease.Span(cfg.LeaseNs)
	}
	o.clientGate = throttle.NewGate[wire.Instance](memberWindow)
	o.intake = newIntake()
	o.progress = membership.Progress{}
	o.space = space.New(&o.env, st)
	o.disk = sched.New(&o.env, o.startJob, cfg.RecoveryBytes)
	o.holder, o.coders = o.newHolder(), coder.NewShared(cfg.Instance.Nonce, o.cfg.Buffer)
	o.coders.RestNs, o.coders.MinBytes = cfg.CodeAfterNs, uint64(cfg.CodeFromBytes)
	o.coders.ReadBackNs = cfg.StrayNs / 4 // a drain cannot shorten it
	o.coders.DirectBytes = uint64(max(cfg.DirectFromBytes, cfg.CodeFromBytes))
	must.Holdf(cfg.FrameBytes > 0 && cfg.FrameBytes <= frames.MaxFrameBytes && cfg.FrameBytes%object.BlockBytes == 0,
		"frames of %d bytes", cfg.FrameBytes)
	o.coders.FrameBytes, o.coders.Computing = uint32(cfg.FrameBytes), cfg.Computing
	o.rules = newRules(o)
	o.seedBugs(cfg.Faults)
	for _, id := range st.PGs() {
		if pool, hidden := shards.PoolOf(id); hidden {
			o.holder.Load(pool)
			o.holder.LoadSalvaged(pool, st.Meta(id, shards.SalvagedKey))
		} else if err := o.load(id); err != nil {
			return nil, fmt.Errorf("osd.%d: pg %v: %w", cfg.ID, id, err)
		}
	}
	return o, nil
}

// Step applies one event. Call Flush after a batch of them.
func (o *OSD) Step(ev *Event) {
	if ev.Now > o.env.Now {
		o.env.Now = ev.Now
	}
	switch ev.Kind {
	case EvTick:
		o.env.Unix = cmp.Or(ev.Unix, o.env.Now)
		o.tick()
	case EvOp:
		o.clientOp(&op{conn: ev.Conn, inst: ev.From, tid: ev.Tid, msg: ev.Msg.(*wire.OSDOp), at: o.env.Now}, ev.Data, ev.Sums)
	case EvConnClosed:
		o.connClosed(ev.Conn)
	case EvPeer:
		o.peerMsg(ev)
	case EvMap:
		o.newMap(ev.Map)
	case EvStored:
		if p := o.pgs[ev.PG]; p != nil {
			p.stored(ev.Seq)
		} else if _, hidden := shards.PoolOf(ev.PG); hidden {
			o.holder.Stored(ev.Seq)
		}
	case EvFetched:
		o.fetched(ev)
	}
}

// Flush assembles what the events since the last one left to say. The result is valid until
// Step or Flush is called again.
func (o *OSD) Flush() *Effects {
	if o.lives {
		o.intake.gate.Dispatch(o.env.Now)
		o.clientGate.Dispatch(o.env.Now)
	}
	for len(o.dirty) > 0 {
		d := o.dirty
		o.dirty = nil
		for _, p := range d {
			p.dirty = false
			p.flush()
		}
	}
	if o.wantLeases {
		o.wantLeases = false
		o.askLeases(true)
	}
	if len(o.wantReads) > 0 {
		o.askReads()
	}
	o.disk.Dispatch()
	return &o.eff
}

// Done tells that the Effects were carried out.
func (o *OSD) Done() {
	clear(o.eff.Sends)
	clear(o.eff.Replies)
	clear(o.eff.Fetches)
	clear(o.eff.Proposals)
	clear(o.eff.Slow)
	clear(o.eff.Free)
	o.eff = Effects{Free: o.eff.Free[:0], Slow: o.eff.Slow[:0], Sends: o.eff.Sends[:0], Replies: o.eff.Replies[:0], Fetches: o.eff.Fetches[:0], Proposals: o.eff.Proposals[:0], Failures: o.eff.Failures[:0]}
}

// Stats returns the counters.
func (o *OSD) Stats() Stats { return Stats(o.env.Stats) }

// Epoch is that of the newest map.
func (o *OSD) Epoch() wire.Epoch { return o.env.Map.Epoch }

func (o *OSD) wantEpoch(e wire.Epoch) {
	if e > o.env.Map.Epoch && e > o.eff.WantEpoch {
		o.eff.WantEpoch = e
	}
}

func (o *OSD) get(id wire.PGID) *pg {
	if p := o.pgs[id]; p != nil {
		return p
	}
	p := newPG(o, id)
	o.pgs[id] = p
	i, _ := slices.BinarySearchFunc(o.order, id, func(q *pg, id wire.PGID) int { return comparePG(q.id, id) })
	o.order = slices.Insert(o.order, i, p)
	return p
}

// newMap adopts a map: §6.1 for every PG it concerns.
func (o *OSD) newMap(m *clustermap.OSDMap) {
	if m.Epoch <= o.env.Map.Epoch {
		return
	}
	adopted := o.env.Map
	if !o.lives {
		adopted = &clustermap.OSDMap{}
	}
	o.noteRestarts(m)
	o.env.Map = m
	o.env.MapRefused = len(m.Refusers()) > 0
	me, ok := m.OSDs[o.cfg.ID]
	o.lives = ok && me.Instance == o.cfg.Instance && me.UUID == o.store.UUID()
	if !o.lives {
		return
	}
	if o.startFetches(); !o.splitAll() {
		o.lives = false
		return
	}
	ids := slices.AppendSeq(m.ChangesSince(adopted).PGs, maps.Keys(o.pgs))
	slices.SortFunc(ids, comparePG)
	for _, id := range slices.Compact(ids) {
		if cfg, ok := m.PGs[id]; ok && (o.concerns(cfg) || o.pgs[id] != nil) {
			p := o.get(id)
			p.adopt(cfg)
			if p.primary() {
				p.members.SetUp(o.cfg.UpSet(m, id))
			}
		}
	}
	for _, p := range o.order {
		if m.PoolGone(p.id.Pool) {
			p.abandon()
		}
		p.log.ForgetBlocklisted(p.set.Role != acting.None)
		p.resumeIfReopened()
	}
	wait, later := o.waitMap, o.later
	o.waitMap, o.later = nil, nil
	for _, q := range wait {
		o.start(q)
	}
	for i := range later {
		o.peerMsg(&later[i])
	}
}

func (o *OSD) concerns(c clustermap.PGConfig) bool {
	return slices.ContainsFunc(c.InSync, o.env.IsSelf) || slices.ContainsFunc(c.Learners, o.env.IsSelf) ||
		o.env.Map.Awaits(c, o.env.ID)
}

// peerMsg dispatches a message of another OSD. Its life must be the one the map knows: an ack
// of an earlier life may speak of a log that is gone.
func (o *OSD) peerMsg(ev *Event) {
	from := wire.OSDID(ev.From.Num)
	o.heard[from] = o.env.Now
	switch m := ev.Msg.(type) {
	case *wire.OSDPing:
		o.wantEpoch(m.Epoch)
		o.onPing(from, m)
		return
	case *wire.OSDPong:
		o.wantEpoch(m.Epoch)
		o.space.SetPeer(from, m.Full, m.NearFull)
		o.onPong(from, m)
		return
	}
	if !o.lives || o.env.Map.OSDs[from].Instance != ev.From {
		// Either it is a ghost, or its boot is in a map still under way.
		_, _, epoch := route(ev.Msg)
		o.wantEpoch(epoch)
		if !o.lives || epoch > o.env.Map.Epoch {
			o.keep(ev)
		}
		return
	}
	switch m := ev.Msg.(type) {
	case *wire.LeaseReq:
		o.leaseReq(from, ev.From, m)
		return
	case *wire.LeaseGrant:
		o.leaseGrant(from, m)
		return
	case *wire.ReadLeaseReq:
		o.onReadLeaseReq(from, ev.From, m)
		return
	case *wire.ReadLease:
		o.onReadLease(from, m)
		return
	case *wire.ReplNack:
		o.wantEpoch(m.Epoch)
		return
	}
	if o.shardMsg(from, ev) {
		return
	}
	id, interval, epoch := route(ev.Msg)
	if o.env.Map.PoolGone(id.Pool) {
		return
	}
	p := o.pgs[id]
	if p == nil && (epoch > o.env.Map.Epoch || id.Num >= o.env.Map.Pools[id.Pool].PGNum) || p != nil && interval > p.set.Interval {
		// A newer interval: the map first.
		o.wantEpoch(max(epoch, o.env.Map.Epoch+1))
		o.keep(ev)
		return
	}
	if p == nil {
		return
	}
	if m, ok := ev.Msg.(*wire.LeaseReleased); ok {
		p.released(ev.From, m)
		return
	}
	if interval < p.set.Interval {
		o.rules.outdatedMsg(p, from, ev.Msg)
		return
	}
	p.peerMsg(from, ev)
}

// keep puts a message aside until there is a newer map.
func (o *OSD) keep(ev *Event) {
	if len(o.later) >= 512 {
		return
	}
	o.later = append(o.later, ev.owned())
}

// route tells which PG and interval a message is about, and the sender's epoch where it says.
func route(m wire.Message) (wire.PGID, uint64, wire.Epoch) {
	switch m := m.(type) {
	case *wire.Repl:
		return m.PG, m.Interval, m.Epoch
	case *wire.ReplAck:
		return m.PG, m.Interval, 0
	case *wire.Recon:
		return m.PG, m.Interval, m.Epoch
	case *wire.ReconState:
		return m.PG, m.Interval, 0
	case *wire.ReconFix:
		return m.PG, m.Interval, 0
	case *wire.LearnReq:
		return m.PG, m.Interval, m.Epoch
	case *wire.LearnStart:
		return m.PG, m.Interval, 0
	case *wire.CopyNext:
		return m.PG, m.Interval, 0
	case *wire.CopyRange:
		return m.PG, m.Interval, 0
	case *wire.CopyGet:
		return m.PG, m.Interval, 0
	case *wire.CopyObj:
		return m.PG, m.Interval, 0
	case *wire.ScrubReq:
		return m.PG, m.Interval, 0
	case *wire.ScrubMap:
		return m.PG, m.Interval, 0
	case *wire.ObjFetch:
		return m.PG, m.Interval, 0
	case *wire.ObjFetched:
		return m.PG, m.Interval, 0
	case *wire.ObjMend:
		return m.PG, m.Interval, 0
	case *wire.ObjBad:
		return m.PG, m.Interval, 0
	case *wire.LeaseReleased:
		return m.PG, m.Interval, 0
	}
	return wire.PGID{}, 0, 0
}

func fromPrimary(m wire.Message) bool {
	switch m.(type) {
	case *wire.Repl, *wire.Recon, *wire.ReconFix, *wire.LearnStart, *wire.CopyRange, *wire.CopyObj,
		*wire.ScrubReq, *wire.ObjFetch, *wire.ObjMend:
		return true
	}
	return false
}

// tick drives everything that waits for time.
func (o *OSD) tick() {
	o.space.Tick()
	if !o.lives {
		return
	}
	for _, p := range o.order {
		p.tick()
	}
	o.announceCommitted()
	o.coders.Serve()
	o.holder.Tick()
	o.forgetRemoved()
	o.scheduleScrub()
	o.askLeases(false)
	if stalled := o.env.Now - o.ticked; stalled > o.cfg.HeartbeatNs { // its own standstill is not their silence
		for id, at := range o.heard {
			o.heard[id] = min(at+stalled, o.env.Now)
		}
	}
	if o.ticked = o.env.Now; o.env.Now >= o.nextPing {
		o.nextPing = o.env.Now + o.cfg.HeartbeatNs
		o.heartbeat()
	}
	if len(o.waitMap) > 0 {
		o.wantEpoch(o.waitMap[0].msg.Epoch)
	}
	for i := range o.later {
		_, _, e := route(o.later[i].Msg)
		o.wantEpoch(max(e, o.env.Map.Epoch+1))
	}
}

// heartbeat pings peers that share a PG and have been silent, and reports those that stay so.
func (o *OSD) heartbeat() {
	peers := o.peers()
	o.forgetFormerPeers(peers)
	for _, id := range peers {
		if id == o.cfg.ID || !o.env.Map.OSDs[id].Up {
			delete(o.heard, id)
			o.space.SetPeer(id, space.HasRoom, false)
			continue
		}
		at, ok := o.heard[id]
		if !ok {
			at = o.env.Now
			o.heard[id] = at
		}
		// One that was full is asked also while it speaks: nobody writes there, so no ack tells when it has room.
		if o.env.Now-at >= o.cfg.HeartbeatNs-o.cfg.HeartbeatNs/8 || o.space.PeerIsShort(id) {
			o.eff.send(id, &wire.OSDPing{Epoch: o.env.Map.Epoch})
		}
		if due := at + 4*o.cfg.HeartbeatNs; o.env.Now >= due {
			o.eff.Failures = append(o.eff.Failures, id)
		} else {
			o.nextPing = min(o.nextPing, due)
		}
	}
}

func (o *OSD) connClosed(c ConnID) {
	o.space.Disconnected(uint64(c))
	gone := func(q *op) bool { return q.conn == c }
	o.waitMap = slices.DeleteFunc(o.waitMap, gone)
	maps.DeleteFunc(o.fetches, func(_ uint64, f *fetching) bool { return gone(f.q) })
	for _, p := range o.order {
		p.connClosed(gone)
	}
}

// Reserve replaces the reservation of a client and returns its grant.
func (o *OSD) Reserve(conn ConnID, client wire.Instance, m *wire.SpaceRequest) *wire.SpaceGrant {
	return o.space.Reserve(uint64(conn), client, m)
}

// Walk checks everything that must hold inside one OSD; for tests.
func (o *OSD) Walk() {
	for i, p := range o.order {
		if i > 0 && comparePG(o.order[i-1].id, p.id) >= 0 {
			must.Holdf(false, "osd.%d: PG order", o.cfg.ID)
		}
		p.walk()
	}
}
