package store

import (
	"errors"
	"io"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/btree"
	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/crashdisk"
	"github.com/capstan-fs/capstan/internal/base/watch"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/osd"
	"github.com/capstan-fs/capstan/osd/internal/throttle"
	"github.com/capstan-fs/capstan/wire"
)

// What callers act on.
var (
	ErrNoStore  = errors.New("no store here")
	ErrForeign  = errors.New("the directory belongs to something else")
	ErrFormat   = errors.New("the store has another format")
	ErrCorrupt  = errors.New("the store is corrupt")
	ErrBusy     = errors.New("the store is in use by another process")
	ErrNoSpace  = errors.New("no space left in the block file")
	ErrTooLarge = errors.New("transaction too large")
	ErrBadBlock = errors.New("bad block")
	ErrClosed   = errors.New("store is closed")
)

// Options of Open. The zero value of a field takes the default.
type Options struct {
	Create  bool      // make a store when the directory is empty
	Bytes   int64     // size of the block file: a new one is made so large, sparse, a smaller one grows; default 1 GiB
	Cluster wire.UUID // recorded in a new store and compared with an old one's, when set
	Owner   string    // likewise: "osd.0"

	WALBytes      int64          // ring of the write-ahead log of a new store; default 32 MiB
	Limits        journal.Limits // must stay as they were when the store was made
	DirtyBytes    int            // small writes held in memory; Submit waits beyond it; default 16 MiB
	DirtyObjects  int            // changed objects and keys that start a checkpoint; default 4096
	CacheObjects  int            // unchanged object records kept in memory; default 16384
	DirectBytes   int            // whole blocks of at least this many bytes go straight to the block file, and are read after Submit; default and least for an OSD osd.LendBelow
	MaxRuns       int            // an object in more pieces than that is put together (space.go); default 64
	CheckpointMax time.Duration  // a checkpoint at least this often while something changed; default 5 s, < 0: never
	FS            crashdisk.FS   // default: the directory itself
	Rand          io.Reader      // default: crypto/rand

	// Device is a raw block device to use in place of the block file; Bytes is then ignored. A new
	// store needs a blank one. An existing store finds its own device even under another name.
	Device string

	// Log, if set, is told why an Open takes long.
	Log *zerolog.Logger

	inlineAudit  int64 // default inlineAuditBytes
	cachedGroups int   // default maxCachedGroups
	splitAtOnce  int   // default clustermap.SplitAtOnce
	eagerBytes   int   // default maxEagerBytes
	manualRekey  bool  // the test calls rekeyStep
}

func (o *Options) fill(dir string) {
	def := func(p *int, v int) {
		if *p == 0 {
			*p = v
		}
	}
	if o.Bytes == 0 {
		o.Bytes = 1 << 30
	}
	if o.WALBytes == 0 {
		o.WALBytes = 32 << 20
	}
	if o.Limits == (journal.Limits{}) {
		o.Limits = journal.DefaultLimits
	}
	def(&o.DirtyBytes, 16<<20)
	def(&o.DirtyObjects, 4096)
	def(&o.CacheObjects, 16384)
	o.CacheObjects = max(o.CacheObjects, 16)
	def(&o.DirectBytes, osd.LendBelow)
	def(&o.MaxRuns, 64)
	def(&o.eagerBytes, maxEagerBytes)
	def(&o.cachedGroups, maxCachedGroups)
	def(&o.splitAtOnce, clustermap.SplitAtOnce)
	if o.inlineAudit == 0 {
		o.inlineAudit = inlineAuditBytes
	}
	if o.CheckpointMax == 0 {
		o.CheckpointMax = 5 * time.Second
	}
	if o.FS == nil {
		o.FS = crashdisk.OS(dir)
	}
	if o.Rand == nil {
		o.Rand = cryptoRand
	}
}

// Store is an osd.Store on a disk.
type Store struct {
	o     Options
	dir   string
	uuid  wire.UUID
	fresh bool
	meta  metaDB
	data  blockFile
	wal   walFile

	pairing pairing

	appender walAppender // used by the commit under way
	logStall stallWatch

	rebuilt  bool   // Open computed the summary from the object records
	outdated bool   // the summary that it replaced contradicted them
	audit    *audit // nil if none runs in the background

	pins pins

	mu   sync.Mutex
	work sync.Cond // for committers: runs are queued, deliveries wait, closing
	room sync.Cond // for Submit and the checkpointer: a commit, a checkpoint or a flight ended
	fly  sync.Cond // for flyers: a flight waits, closing
	down sync.Cond // for syncLoop: a flight has landed, closing

	synced sync.Cond // for committers: flights have become durable

	pgs      map[wire.PGID]*pgState
	lru      objectLRU
	omap     *btree.BTreeG[omapItem] // newest pairs, not yet in a checkpoint
	omapOld  *btree.BTreeG[omapItem] // those of the checkpoint under way
	nextOmap uint64
	deadOmap []uint64 // omaps that no object has any more; their pairs go with the next checkpoint

	rekey rekeyer

	alloc    *allocator
	reserved uint64   // blocks promised to dirty buffers
	freed    []extent // referenced by the last checkpoint or the log: free after the next checkpoint
	nfreed   uint64
	freeing  uint64 // blocks that the checkpoint under way makes free

	dirtyBufs int // buffers that are not yet on their way to the block file
	dirtyKeys int // objects and pairs changed since the last checkpoint began

	metaGrowth     metaGrowth
	metaGeneration uint64 // rises when changes of object records have reached meta.db

	flights    []*flight        // large writes that have not landed
	aloft      int              // their bytes
	landed     []*flight        // for the next sync
	unsynced   *throttle.Window // flights from the start of their write to the end of their sync
	eagerBytes int              // of eager transfers, not synced yet
	logged     []*transfer      // were not durable when they were logged; the next commit waits for them
	held       heldTxns

	w         *journal.Writer
	header    journal.Header // as the last checkpoint stored it
	waiting   []completion   // submitted, in log order
	ready     []completion   // to be told, in log order
	telling   bool
	ckptWant  bool
	ckptBusy  bool
	ckptCount uint64
	closing   bool
	failed    error
	dead      atomic.Bool // failed is set
	kick      chan struct{}
	stop      chan struct{}
	host      *host
	promised  uint64 // see Headroom
	wg        sync.WaitGroup
	frozen    []*frozenBuf
	spareBufs []*buf
	bases     []base           // read by Damaged for the next Submit
	noPunch   bool             // the file system makes no holes
	idle      int              // checkpoints without anything new
	swept     uint64           // chunks from the first that were looked at since the store was opened, to make holes of what is free
	warm      []uint64         // chunks that were freed, the first one first, and may not be holes yet (space.go)
	ahead     uint64           // blocks that are taken only while zeros are written there (ahead.go)
	aheadAt   uint64           // where the next ones are looked for
	noAhead   bool             // the disk refused some
	punches   bool             // the file system makes holes, as far as the checkpointer has tried
	scattered map[place]uint32 // objects in so many pieces, to be put together
	saved     int              // bytes that a busy store may put together by now
	moved     bool             // an object waits for the next checkpoint to put it together, or to change its key
	count     Counters
}

var _ osd.Store = (*Store)(nil)

// completion is one submitted transaction: it is durable when the log is, up to pos.
type completion struct {
	pos  journal.Pos
	done func(error)
	err  error
}

// Counters say what the store has done since it was opened.
type Counters struct {
	Txns        uint64 // submitted
	Commits     uint64 // writes of the log
	LogBytes    uint64
	Checkpoints uint64
	Replayed    uint64 // log records at Open
	BadBlocks   uint64
	BadPairs    uint64     // of omaps, when they were read
	Punched     uint64     // bytes of the block file given back to the file system
	Moved       uint64     // bytes written anew to put a scattered object together
	HostFull    uint64     // writes that the host's file system had no room for, and that were tried again
	Rekeyed     uint64     // object records that have left a backlog
	Backlogs    uint64     // deferred splits that are unfinished now
	CommitTook  watch.Hist // a write of the log with its fdatasync, and with the large writes that it waits for
}

// UUID names the store for ever.
func (s *Store) UUID() wire.UUID { return s.uuid }

// Fresh reports that this Open made the store.
func (s *Store) Fresh() bool { return s.fresh }

// avail is how many blocks can still be promised. Caller holds mu.
func (s *Store) avail() uint64 {
	return excess(s.alloc.free, s.reserved+s.held.spared)
}

// Counters returns what the store counted.
func (s *Store) Counters() Counters {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.count
	c.Backlogs = uint64(len(s.rekey.backlogs))
	c.BadBlocks, c.HostFull = s.data.bad.Load(), s.host.waited.Load()
	return c
}

// Err is what the store has failed with; nil: it works.
func (s *Store) Err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.failed
}

// Failed reports whether Err is an error, without waiting for anybody. From then on what the store
// shows may lack what could not be read: who has asked it something asks this before he says it to others.
func (s *Store) Failed() bool { return s.dead.Load() }

// fail makes err the answer to everything that is not durable yet and to every later Submit.
// Caller holds mu.
func (s *Store) fail(err error) {
	if s.failed == nil {
		if errors.Is(err, ErrCorrupt) {
			err = errors.Join(err, s.markSuspect())
		}
		s.failed = err
		s.dead.Store(true)
	}
	for _, c := range s.waiting {
		c.err = s.failed
		s.ready = append(s.ready, c)
	}
	s.waiting = nil
	for _, t := range s.held.takeAll() {
		s.ready = append(s.ready, completion{done: t.done, err: s.failed})
	}
	s.work.Broadcast()
	s.room.Broadcast()
	s.down.Broadcast()
	s.synced.Broadcast()
	s.fly.Broadcast()
}

// Checkpoint brings the metadata database up to date and gives freed blocks back.
func (s *Store) Checkpoint() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.ckptBusy && s.failed == nil {
		s.room.Wait() // one that began before this call does not count
	}
	want := s.ckptCount + 1
	s.askCheckpoint()
	for s.ckptCount < want && s.failed == nil && !s.closing {
		s.room.Wait()
	}
	return s.failed
}

func (s *Store) askCheckpoint() {
	s.ckptWant = true
	select {
	case s.kick <- struct{}{}:
	default:
	}
}

// Close makes everything submitted durable, takes a checkpoint and closes the files. Nothing
// may be submitted meanwhile.
func (s *Store) Close() error {
	s.host.leave()
	cerr := s.Checkpoint()
	s.mu.Lock()
	if s.closing {
		s.mu.Unlock()
		return ErrClosed
	}
	s.closing = true
	s.logHeld(s.held.takeAll()) // the committers end when the log is durable
	s.work.Broadcast()
	s.room.Broadcast()
	s.fly.Broadcast()
	s.down.Broadcast()
	s.mu.Unlock()
	close(s.stop)
	s.wg.Wait()
	if cerr == nil {
		cerr = s.Err() // of a checkpoint that came behind the one asked for
	}
	return errors.Join(cerr, s.closeFiles())
}

func (s *Store) closeFiles() error {
	var errs []error
	if s.host != nil {
		errs = append(errs, s.host.ballast.close())
	}
	if s.meta != nil {
		errs = append(errs, s.meta.close())
	}
	errs = append(errs, s.appender.close())
	for _, f := range []crashdisk.File{s.data.f, s.data.direct, s.wal.f} {
		if f != nil {
			errs = append(errs, f.Close())
		}
	}
	return errors.Join(errs...)
}

// PGs lists every PG that has something.
func (s *Store) PGs() []wire.PGID {
	s.mu.Lock()
	defer s.mu.Unlock()
	var ids []wire.PGID
	for id, p := range s.pgs {
		if s.holdsAnything(p) {
			ids = append(ids, id)
		}
	}
	sort.Slice(ids, func(i, j int) bool {
		return ids[i].Pool < ids[j].Pool || ids[i].Pool == ids[j].Pool && ids[i].Num < ids[j].Num
	})
	return ids
}
