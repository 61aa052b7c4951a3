package fsck

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/lostdata"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// Params say whose objects these are.
type Params struct {
	Rank               wire.Rank
	MetaPool, DataPool uint32
	ObjectSize         uint32    // of files that are made of orphaned data
	InoRanges          []uint64  // ranges of 2^40 numbers that the rank owns; empty: not known
	Others             []Other   // the other ranks of the file system
	Live               bool      // the rank runs: what the journal does not speak of may be under way
	Now                wire.Time // for times of what a repair makes
	AddedPools         []uint32  // data pools besides DataPool
	Snapshots          bool      // the file system has used snapshots, even if its table has none

	Revived []wire.Rank // have not been active since another copy of the metadata was chosen

	Unfolded    map[wire.Ino]bool // directories whose names all enter the model (fold.go)
	JournalLost bool              // entries are lost, so a repair trusts data objects over sizes

	// Down are the ranks that a repair may change although Live is set (running.go).
	Down      []wire.Rank
	Confirmed map[string]bool // keys of the findings that it may fix

	Scope       *Scope // nil: the whole file system
	MemoryBytes int64  // what a check may use; 0: no limit
}

// Other is a further rank: its journal speaks of directories too.
type Other struct {
	Rank      wire.Rank
	InoRanges []uint64
}

// ledger is what the journal of another rank says besides its records.
type ledger struct {
	Other
	inoEnd   wire.Ino
	expire   journal.Pos
	journals []uint64
}

// Model is the file system as the facts show it. An inode that is not folded costs it some 700 bytes.
type Model struct {
	p     Params
	dirs  map[wire.Ino]*dir
	index map[wire.Ino]indexLine
	data  map[wire.Ino][]Block

	touched  map[wire.Ino]bool           // inodes and directories that the journal speaks of
	owing    map[wire.Ino]bool           // inodes that the journal lists as owing to the directory above, or will unite with their names
	parts    map[partKey]*mds.PartRecord // what several ranks do together, and one has only promised as yet
	commits  map[partKey][]wire.Rank     // the participants of transactions that a coordinator has committed
	doubt    map[wire.Ino]bool           // … the inodes that this is about
	lines    map[lineKey]*mds.MoveRecord // directories that change hands, or have (bounds.go)
	expire   journal.Pos
	journals []uint64 // places of journal objects
	others   map[wire.Rank]*ledger
	unknown  []string
	inoEnd   wire.Ino
	inoMax   wire.Ino
	names    int

	partial partialRecords
	folding folding

	homes   map[wire.Ino][]*name // by inode; built by each check
	remotes map[wire.Ino][]*name
	found   []Finding

	// of a repair
	freeIno  wire.Ino
	setIndex map[wire.Ino]*mds.IndexRecord // nil value: the line goes
	cut      []DataChange
	drop     []wire.ObjectID
	guessed  []*mds.InodeRecord // files that it has made of their data objects

	amendments   map[wire.Rank]*mds.EntryRecord
	ownersBefore map[wire.Ino]wire.Rank // of the directories of running ranks

	soundBytes map[wire.Ino]uint64 // of each file in data: the bytes of its objects that data leaves out
}

// dir is one directory's contents.
type dir struct {
	ino     wire.Ino
	hdr     mds.HeaderRecord
	hasHdr  bool
	object  bool // there is one
	badHdr  string
	journal bool // the journal speaks of it
	names   map[string]*name

	of    *dir // of a fragment (frags.go); found out by link, like the next two
	from  uint64
	frags []*dir

	partOf *dir   // the same of one that another rank has, too
	far    []*dir // … and those of a directory

	folded            totals
	hasFolded, needed bool // in it or its fragments; by a repair

	write  bool // a repair changed it
	remove bool
	doubt  lostdata.Doubt // that a repair leaves; 0: none
}

// name is one name of a directory; of kind null it is a name that the journal took away.
type name struct {
	dir   *dir
	name  string
	rec   mds.DentryRecord
	bad   string // its record cannot be read
	write bool
}

type indexLine struct {
	rec mds.IndexRecord
	bad string
}

// Block is a data object of a file.
type Block struct {
	Index uint64
	Size  uint64
	Pool  uint32
}

// New makes an empty model.
func New(p Params) *Model {
	if p.ObjectSize == 0 {
		p.ObjectSize = 4 << 20
	}
	others := map[wire.Rank]*ledger{}
	for _, o := range p.Others {
		others[o.Rank] = &ledger{Other: o}
	}
	return &Model{p: p, others: others, dirs: map[wire.Ino]*dir{}, index: map[wire.Ino]indexLine{}, data: map[wire.Ino][]Block{}, soundBytes: map[wire.Ino]uint64{}, touched: map[wire.Ino]bool{}, owing: map[wire.Ino]bool{}, lines: map[lineKey]*mds.MoveRecord{}, parts: map[partKey]*mds.PartRecord{},
		commits: map[partKey][]wire.Rank{}, amendments: map[wire.Rank]*mds.EntryRecord{}, partial: partialRecords{}, setIndex: map[wire.Ino]*mds.IndexRecord{}}
}

func (m *Model) dir(ino wire.Ino) *dir {
	d := m.dirs[ino]
	if d == nil {
		d = &dir{ino: ino, names: map[string]*name{}}
		m.dirs[ino] = d
	}
	return d
}

// MetaObject takes the name of an object of the metadata pool.
func (m *Model) MetaObject(object string) {
	kind, n, rank := mds.MetaObject(object)
	journal := kind == mds.MetaJournal || kind == mds.MetaJournalHead
	switch o := m.others[rank]; {
	case kind == mds.MetaUnknown, journal && rank != m.p.Rank && o == nil:
		m.unknown = append(m.unknown, object)
	case kind == mds.MetaJournal && rank != m.p.Rank:
		o.journals = append(o.journals, n)
	case kind == mds.MetaDir:
		m.dir(wire.Ino(n)).object = true
	case kind == mds.MetaJournal:
		m.journals = append(m.journals, n)
	}
}

// Header takes the xattrs of a directory's object.
func (m *Model) Header(ino wire.Ino, xattrs []wire.KV) {
	d := m.dir(ino)
	d.object = true
	h, err := mds.DecodeHeader(xattrs)
	if err != nil {
		d.badHdr = err.Error()
		return
	}
	d.header(h)
}

func (d *dir) header(h mds.HeaderRecord) {
	if !d.hasHdr || h.Version > d.hdr.Version {
		d.hdr, d.hasHdr = completed(h, &d.hdr), true
	}
}

// Dentry takes one pair of a directory's omap.
func (m *Model) Dentry(ino wire.Ino, key string, val []byte) {
	what, ok := mds.DentryName(key)
	d := m.dir(ino)
	if !ok {
		m.unknown = append(m.unknown, mds.DirObjectName(ino)+" key "+key)
		return
	}
	rec, err := mds.DecodeDentry(val)
	n := d.names[what]
	switch {
	case err != nil && n == nil:
		m.names++
		d.names[what] = &name{dir: d, name: what, bad: err.Error()}
	case err == nil:
		m.partial.stored(d, what, &rec)
		m.record(d, what, rec)
	}
}

// record takes a record unless a newer one is known.
func (m *Model) record(d *dir, what string, rec mds.DentryRecord) {
	n := d.names[what]
	if n == nil {
		n = &name{dir: d, name: what}
		m.names++
		d.names[what] = n
	} else if n.bad == "" && n.rec.Version >= rec.Version {
		if rec.Ino != n.rec.Ino && rec.Ino != 0 {
			m.touched[rec.Ino] = true // only the journal can be newer than the object
		}
		return
	}
	if n.rec.Ino != 0 && n.rec.Ino != rec.Ino {
		m.touched[n.rec.Ino] = true
	}
	n.rec, n.bad = rec, ""
}

// Entry takes one entry of a rank's journal.
func (m *Model) Entry(rank wire.Rank, e *mds.EntryRecord) error {
	for i := range e.Dentries {
		x := &e.Dentries[i]
		rec, err := mds.DecodeDentry(x.Rec)
		if err == nil {
			err = m.partial.journaled(m.dir(x.Dir), x.Name, &rec, x.Delta)
		}
		if err != nil {
			return fmt.Errorf("record of %v/%q: %w", x.Dir, x.Name, err)
		}
		d := m.dir(x.Dir)
		if ino, err := strconv.ParseUint(x.Name, 16, 64); err == nil && (d.isStray(m) || d.isLinks(m)) {
			m.touched[wire.Ino(ino)] = true // also when the record says that it is gone
		}
		d.journal, m.touched[x.Dir] = true, true
		if rec.Ino != 0 {
			m.touched[rec.Ino] = true
		}
		m.record(d, x.Name, rec)
	}
	for i := range e.Headers {
		h, err := mds.DecodeHeaderBytes(e.Headers[i].Rec)
		if err != nil {
			return fmt.Errorf("header of %v: %w", e.Headers[i].Dir, err)
		}
		d := m.dir(e.Headers[i].Dir)
		d.journal, m.touched[d.ino] = true, true
		d.header(h)
	}
	if t := e.Tables; t != nil {
		m.promised(rank, t.Parts)
		m.moves(rank, t.Moves)
		for _, ino := range t.Owing {
			m.owing[ino] = true
		}
	}
	m.promised(rank, e.Parts)
	m.moves(rank, e.Moves)
	if o := m.others[rank]; o != nil {
		o.inoEnd = max(o.inoEnd, e.InoEnd)
		if t := e.Tables; t != nil {
			o.inoEnd = max(o.inoEnd, t.InoEnd)
		}
		return nil
	}
	m.inoEnd = max(m.inoEnd, e.InoEnd)
	if t := e.Tables; t != nil {
		m.inoEnd, m.inoMax = max(m.inoEnd, t.InoEnd), max(m.inoMax, t.InoMax)
	}
	return nil
}

// partKey is a part that rank of has promised to rank by.
type partKey struct {
	of, by wire.Rank
	id     uint64
}

// promised takes lines of a rank's table of what several ranks do together, in the order of its journal.
func (m *Model) promised(of wire.Rank, list []mds.PartRecord) {
	for i := range list {
		if k := (partKey{of, list[i].By, list[i].ID}); list[i].Promised() {
			m.parts[k] = &list[i]
		} else {
			delete(m.parts, k)
			if m.commits[k] = list[i].Left; len(list[i].Left) == 0 {
				delete(m.commits, k)
			}
		}
	}
}

// Expire takes the position at which a rank's journal begins.
func (m *Model) Expire(rank wire.Rank, at journal.Pos) {
	if o := m.others[rank]; o != nil {
		o.expire = at
		return
	}
	m.expire = at
}

// ranks are all that there are, in order.
func (m *Model) ranks() []wire.Rank {
	out := []wire.Rank{m.p.Rank}
	for _, o := range m.p.Others {
		out = append(out, o.Rank)
	}
	slices.Sort(out)
	return out
}

// Gone says that a directory's object that was listed is no more.
func (m *Model) Gone(ino wire.Ino) { m.dir(ino).object = false }

// Damage is the finding of a journal that cannot be read.
func Damage(subject, what string) Finding {
	return Finding{Code: JournalDamaged, Subject: subject, What: what, Means: infoOf(JournalDamaged).Means, Repair: infoOf(JournalDamaged).Repair}
}

// IndexKey takes one pair of an index object.
func (m *Model) IndexKey(object, key string, val []byte) {
	ino, ok := IndexedIno(object, key)
	if !ok {
		m.unknown = append(m.unknown, object+" key "+key)
		return
	}
	m.IndexLine(ino, val)
}

// IndexedIno returns the inode that a key of an index object is about; false: no rank writes it.
func IndexedIno(object, key string) (wire.Ino, bool) {
	n, err := strconv.ParseUint(key, 16, 64)
	return wire.Ino(n), err == nil && mds.IndexKey(wire.Ino(n)) == key && mds.IndexObjectName(wire.Ino(n)) == object
}

// IndexLine takes one pair of an index object.
func (m *Model) IndexLine(ino wire.Ino, val []byte) {
	rec, err := mds.DecodeIndex(val)
	l := indexLine{rec: rec}
	if err != nil {
		l.bad = err.Error()
	}
	m.index[ino] = l
}

// Data takes one object of the data pool.
func (m *Model) Data(object string, size uint64) { m.DataIn(m.p.DataPool, object, size) }

// DataIn takes one object of any data pool.
func (m *Model) DataIn(pool uint32, object string, size uint64) {
	ino, block, ok := mds.DataObjectParts(object)
	if !ok {
		m.unknown = append(m.unknown, fmt.Sprintf("%d/%s", pool, object))
		return
	}
	m.data[ino] = append(m.data[ino], Block{block, size, pool})
}

// Sum counts what was looked at.
type Sum struct {
	Dirs        int `json:"directories"`
	Names       int `json:"names"`
	Inodes      int `json:"inodes"`
	Strays      int `json:"strays"`
	Files       int `json:"files_with_data"`
	DataObjects int `json:"data_objects"`
}

// Sum counts; after a Check.
func (m *Model) Sum() (s Sum) {
	s = m.folding.sum
	for _, d := range m.dirs {
		for _, n := range d.names {
			if !n.null() && !n.isFrag() {
				s.Names++
			}
		}
		if d.partOf == nil && (m.homes[d.ino] != nil || d.ino.IsBaseDir() && m.p.Scope == nil) {
			s.Dirs++
		}
	}
	for _, h := range m.homes {
		s.Inodes++
		if h[0].dir.isStray(m) {
			s.Strays++
		}
	}
	for _, b := range m.data {
		s.Files++
		s.DataObjects += len(b)
	}
	return s
}

func (n *name) null() bool { return n.bad == "" && n.rec.Kind == mds.DentryNull }
func (n *name) home() bool { return n.bad == "" && n.rec.Kind == mds.DentryHome }
func (n *name) String() string {
	return fmt.Sprintf("%v/%q", n.dir.ino, n.name)
}

func (n *name) isDir() bool { return n.home() && n.rec.Inode.Mode&modeType == modeDir }

func (d *dir) isStray(*Model) bool { return d.ino.IsStrayDir() }
func (d *dir) isLinks(*Model) bool { return d.ino.IsLinksDir() }

// shard is which of its rank's stray or links directories d is.
func (d *dir) shard() int {
	first := wire.StrayDir(0, 0)
	if d.ino.IsLinksDir() {
		first = wire.LinksDir(0, 0)
	}
	return int(d.ino-first) % wire.SystemShards
}

// sorted is a directory's names in order, nulls left out.
func (d *dir) sorted() []*name {
	out := make([]*name, 0, len(d.names))
	for _, n := range d.names {
		if !n.null() {
			out = append(out, n)
		}
	}
	slices.SortFunc(out, func(a, b *name) int { return strings.Compare(a.name, b.name) })
	return out
}

func (m *Model) sortedDirs() []*dir { return sortedValues(m.dirs) }

func sortedKeys[V any](in map[wire.Ino]V) []wire.Ino {
	out := make([]wire.Ino, 0, len(in))
	for k := range in {
		out = append(out, k)
	}
	slices.Sort(out)
	return out
}

func sortedValues(in map[wire.Ino]*dir) []*dir {
	out := make([]*dir, 0, len(in))
	for _, d := range in {
		out = append(out, d)
	}
	slices.SortFunc(out, func(a, b *dir) int { return cmp.Compare(a.ino, b.ino) })
	return out
}

// pathOf is where an inode is in the tree; "" when nothing leads there from the root.
func (m *Model) pathOf(ino wire.Ino) string {
	path := ""
	for range 4096 {
		if s := m.p.Scope; s != nil && ino == s.Top {
			return s.Path + path
		}
		if ino == wire.RootIno && m.p.Scope == nil {
			return max("/", path)
		}
		if ino.IsBaseDir() {
			return ""
		}
		h := m.homes[ino]
		if len(h) == 0 {
			return ""
		}
		n := h[0]
		if n.dir.isLinks(m) {
			if r := m.remotes[ino]; len(r) > 0 {
				n = r[0]
			}
		}
		if !n.isFrag() {
			path = "/" + n.name + path
		}
		ino = n.dir.ino
	}
	return ""
}

func (m *Model) pathOfName(n *name) string {
	if s := m.p.Scope; s != nil && n.dir.ino == s.Parent && n.name == s.Name {
		return s.Path
	}
	if p := m.pathOf(n.dir.ino); p != "" {
		return strings.TrimSuffix(p, "/") + "/" + n.name
	}
	return ""
}

const (
	modeType = 0o170000
	modeReg  = 0o100000
	modeDir  = 0o040000
)
