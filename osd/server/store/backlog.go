package store

import (
	"encoding/binary"
	"fmt"
	"maps"
	"math/bits"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// A backlog is the object records that a deferred split has left under the parent's key although
// they belong to its heirs. The hash of a name says whose a record is. A record moves when its
// object next changes, or when the background pass (rekey.go) reaches it.
//
// An object never has two records: the checkpoint that stores it under its PG deletes the old key,
// and until then it is dirty and so stays in memory. A PG's count and used describe the records under
// its key, as the summary and the audit need them.
//
// When an heir splits, its children become heirs too. When the parent splits again, that makes
// another backlog. So a record belongs to at most one backlog, and moves once.
type backlog struct {
	parent *pgState
	id     uint32           // the number of the first heir
	heirs  map[uint32]share // by PG number
	pgNum  uint32           // above the highest heir
	cursor string           // no record up to this name is left

	changed bool // since the last checkpoint began
	drained bool // the cursor has reached the end
}

// share estimates what an heir has left in a backlog. Counting would mean to read every record.
type share struct{ objects, blocks int64 }

func (a share) plus(b share) share { return share{a.objects + b.objects, a.blocks + b.blocks} }

func (a share) minus(b share) share {
	return share{max(a.objects-b.objects, 0), max(a.blocks-b.blocks, 0)}
}

// heirOf returns the PG that owns the record of name, unless the backlog does not include it. It
// walks from the PG that the hash selects to its ancestors, since not all of them have split as far.
func (b *backlog) heirOf(name string) (wire.PGID, bool) {
	for num := clustermap.PGNumOf(name, b.pgNum); num >= b.id; num = clustermap.SplitFrom(num, num) {
		if _, ok := b.heirs[num]; ok {
			return wire.PGID{Pool: b.parent.id.Pool, Num: num}, true
		}
	}
	return wire.PGID{}, false
}

// holds reports whether name is p's, and its record may still be under the parent's key.
func (b *backlog) holds(p *pgState, name string) bool {
	heir, ok := b.heirOf(name)
	return ok && heir == p.id && name > b.cursor
}

func (b *backlog) addHeir(p *pgState, due share) {
	b.heirs[p.id.Num], b.pgNum, b.changed = due, max(b.pgNum, p.id.Num+1), true
	p.inherits = append(p.inherits, b)
}

// bequeath makes children heirs. Each gets a part of total in proportion to the hashes that it
// covers among pgNum PGs. The rest is returned, and stays with the PG that splits.
func (b *backlog) bequeath(total share, p *pgState, children []*pgState, pgNum uint32) (rest share) {
	half := uint32(1) << (bits.Len32(pgNum-1) - 1)
	width := func(p *pgState) int64 {
		if p.id.Num < half && p.id.Num+half >= pgNum {
			return 2
		}
		return 1
	}
	all := width(p)
	for _, c := range children {
		all += width(c)
	}
	rest = total
	for _, c := range children {
		part := share{total.objects * width(c) / all, total.blocks * width(c) / all}
		b.addHeir(c, part)
		rest = rest.minus(part)
	}
	return rest
}

// deferSplit divides p's objects among it and its children without reading them. Caller holds mu.
func (s *Store) deferSplit(p *pgState, children []*pgState, pgNum uint32) {
	for _, b := range p.inherits {
		b.heirs[p.id.Num] = b.bequeath(b.heirs[p.id.Num], p, children, pgNum)
	}
	own, first := p.ownShare(), children[0].id.Num
	for _, c := range children {
		first = min(first, c.id.Num)
	}
	s.addBacklog(p, first).bequeath(own, p, children, pgNum)
}

func (s *Store) addBacklog(parent *pgState, id uint32) *backlog {
	b := &backlog{parent: parent, id: id, heirs: map[uint32]share{}}
	parent.backlogs = append(parent.backlogs, b)
	s.rekey.backlogs = append(s.rekey.backlogs, b)
	s.rekey.wake()
	return b
}

// dropBacklog forgets a backlog once meta.db has none of its records. Caller holds mu.
func (s *Store) dropBacklog(b *backlog) {
	same := func(other *backlog) bool { return other == b }
	s.rekey.backlogs = slices.DeleteFunc(s.rekey.backlogs, same)
	b.parent.backlogs = slices.DeleteFunc(b.parent.backlogs, same)
	for num := range b.heirs {
		heir := s.pg(wire.PGID{Pool: b.parent.id.Pool, Num: num})
		heir.inherits = slices.DeleteFunc(heir.inherits, same)
	}
}

// splitting reports whether p is the parent or an heir of a backlog.
func (p *pgState) splitting() bool { return len(p.backlogs)+len(p.inherits) > 0 }

// owner returns the PG that a record under p's key belongs to.
func (p *pgState) owner(name string) wire.PGID {
	for _, b := range p.backlogs {
		if heir, ok := b.heirOf(name); ok {
			return heir
		}
	}
	return p.id
}

// ownShare estimates what of the records under p's key is its own.
func (p *pgState) ownShare() share {
	own := share{int64(p.count), p.used}
	for _, b := range p.backlogs {
		for _, due := range b.heirs {
			own = own.minus(due)
		}
	}
	return own
}

// usage is what p's objects add up to. It is an estimate while p is splitting.
func (p *pgState) usage() share {
	sum := p.ownShare()
	for _, b := range p.inherits {
		sum = sum.plus(b.heirs[p.id.Num])
	}
	return sum
}

// recordPlaces says where meta.db may have an object's record. It can be used without mu.
type recordPlaces struct {
	backlogs []*backlog
	own      bool // under the key of the object's PG
}

// placesOf needs mu.
func (p *pgState) placesOf(name string) recordPlaces {
	at := recordPlaces{own: p.owner(name) == p.id}
	for _, b := range p.inherits {
		if b.holds(p, name) {
			at.backlogs = append(at.backlogs, b)
		}
	}
	return at
}

// read fills o from its record, if it has one.
func (at recordPlaces) read(db metaDB, o *object) (err error) {
	var rec []byte
	for _, b := range at.backlogs {
		if rec, err = db.get(bktObj, append(pgKey(b.parent.id), o.name...)); rec != nil || err != nil {
			o.backlog = b
			break
		}
	}
	if o.backlog == nil && at.own {
		rec, err = db.get(bktObj, append(pgKey(o.pg.id), o.name...))
	}
	if err != nil {
		return fmt.Errorf("%s: %w", metaName, err)
	} else if rec == nil {
		return nil
	}
	return o.decode(rec)
}

// keyRange is the records under one PG's key that follow a name.
type keyRange struct {
	under    wire.PGID
	after    string
	sharers  int                    // PGs that have records in it
	includes func(name string) bool // whether a record is the listed PG's; needs mu
}

// rangesAfter says where meta.db has the records of p that follow a name. It needs mu.
func (p *pgState) rangesAfter(after string) []keyRange {
	ranges := []keyRange{{p.id, after, p.sharers(), func(name string) bool { return p.owner(name) == p.id }}}
	for _, b := range p.inherits {
		ranges = append(ranges, keyRange{b.parent.id, max(after, b.cursor), b.parent.sharers(),
			func(name string) bool { return b.holds(p, name) }})
	}
	return ranges
}

func (p *pgState) sharers() int {
	n := 1
	for _, b := range p.backlogs {
		n += len(b.heirs)
	}
	return n
}

// leaveBacklog has the next checkpoint delete the record that o has under its parent's key. The
// object is still as that record describes it. Caller holds mu.
func (s *Store) leaveBacklog(o *object) {
	b, p := o.backlog, o.pg
	b.parent.count, b.parent.used = b.parent.count-1, b.parent.used-int64(o.used)
	p.count, p.used = p.count+1, p.used+int64(o.used)
	b.heirs[p.id.Num], b.changed = b.heirs[p.id.Num].minus(share{1, int64(o.used)}), true
	s.rekey.oldKeys = append(s.rekey.oldKeys, append(pgKey(b.parent.id), o.name...))
	s.count.Rekeyed++
	o.backlog = nil
}

// A backlog is stored in the bucket of the PGs' heads, with a version that no head has. So releases
// that would miss its objects refuse the store, for just as long as it has one.
const backlogVersion = 2

func (b *backlog) key() []byte { return binary.BigEndian.AppendUint32(pgKey(b.parent.id), b.id) }

func (b *backlog) encode() []byte {
	rec := appendString([]byte{backlogVersion}, b.cursor)
	for _, num := range slices.Sorted(maps.Keys(b.heirs)) {
		rec = binary.AppendUvarint(rec, uint64(num))
		rec = append(rec, encodePair(uint64(b.heirs[num].objects), uint64(b.heirs[num].blocks))...)
	}
	return rec
}

// loadHead decodes a value of bktPG. The suffix is what follows the PG in its key.
func (s *Store) loadHead(p *pgState, suffix, rec []byte) error {
	if len(suffix) == 0 {
		return p.decodeHead(rec)
	}
	d := decoder{b: rec}
	if version := d.byte(); !d.bad && version != backlogVersion {
		return fmt.Errorf("%w: %s: the split record of pg %v has version %d, this program knows %d",
			ErrFormat, metaName, p.id, version, backlogVersion)
	}
	damaged := fmt.Errorf("%w: %s: the split record of pg %v", ErrCorrupt, metaName, p.id)
	if len(suffix) != 4 || binary.BigEndian.Uint32(suffix) <= p.id.Num {
		return damaged
	}
	b := s.addBacklog(p, binary.BigEndian.Uint32(suffix))
	b.cursor = string(d.bytes())
	for len(d.b) > 0 {
		num, due := d.uvarint(), share{int64(d.uvarint()), int64(d.uvarint())}
		if d.bad || num < uint64(b.id) || num >= 1<<31 {
			return damaged
		}
		b.addHeir(s.pg(wire.PGID{Pool: p.id.Pool, Num: uint32(num)}), due)
	}
	if len(b.heirs) == 0 {
		return damaged
	}
	return nil
}
