package store

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/osd"
	"github.com/capstan-fs/capstan/wire"
)

// The OSD's stored value that says whether a copy is whole (osd/internal/recovery), and two of its phases.
const (
	phaseKey        = "learn"
	phaseUnfinished = 1
	phaseSalvaged   = 3
)

// shardPools is set in the pool of a PG that holds shards (osd/internal/shards).
const shardPools = 1 << 31

// shardsSalvagedKey names the value of such a PG that says that any shard may be missing.
const shardsSalvagedKey = "salvaged"

func (p *pgState) setPhase(phase byte) {
	p.setMeta(phaseKey, binary.BigEndian.AppendUint64([]byte{phase}, 0))
}

// gap is a range of keys in which records may be missing. A nil bound is the end of the bucket.
type gap struct{ after, before []byte }

func (g gap) contains(key []byte) bool {
	return bytes.Compare(g.after, key) < 0 && (g.before == nil || bytes.Compare(key, g.before) < 0)
}

func (g gap) touches(pg wire.PGID) bool {
	key := pgKey(pg)
	return g.contains(key) || bytes.HasPrefix(g.after, key) || bytes.HasPrefix(g.before, key)
}

// losses is what a salvage could not read. The name of a lost object is not known, so the unit of loss
// is the PG: one that may lack something is marked as salvaged, and is then nobody's source.
// A hidden PG with shards gets a mark of its own, and the primaries then ask for each shard.
type losses struct {
	gaps     map[byte][]gap // by bucket
	partial  [][]byte       // keys of the objects whose omap has a gap
	logStart bool           // the position of the log is unknown
	logFile  bool           // the log is not intact up to its end
	outdated bool           // some record is sound, but older than the others

	// By the PG under whose key they are: the summary's count, and the records that are sound.
	objectsHad, objectsLeft map[wire.PGID]uint64

	// remnants are objects that the log has changed although their record may be lost.
	remnants map[place]bool
	marked   int
}

func newLosses() *losses {
	return &losses{gaps: map[byte][]gap{}, logStart: true, remnants: map[place]bool{},
		objectsHad: map[wire.PGID]uint64{}, objectsLeft: map[wire.PGID]uint64{}}
}

func (l *losses) String() string {
	return fmt.Sprintf("%d PGs are to be compared with their replicas", l.marked)
}

func (l *losses) touch(bucket byte, pg wire.PGID) bool {
	return slices.ContainsFunc(l.gaps[bucket], func(g gap) bool { return g.touches(pg) })
}

// recordKeys lists the PGs under whose keys the objects of p are.
func (p *pgState) recordKeys() []wire.PGID {
	under := []wire.PGID{p.id}
	for _, b := range p.inherits {
		under = append(under, b.parent.id)
	}
	return under
}

// lacksRecords spares a PG that only borders on a gap, if its count shows that.
func (l *losses) lacksRecords(under wire.PGID) bool {
	hasSummary := len(l.objectsHad) > 0 && len(l.gaps[bktSummary]) == 0
	return l.touch(bktObj, under) && (!hasSummary || l.objectsHad[under] != l.objectsLeft[under])
}

func (l *losses) mayLackRecord(p *pgState, name string) bool {
	return slices.ContainsFunc(p.recordKeys(), func(under wire.PGID) bool {
		key := append(pgKey(under), name...)
		return l.lacksRecords(under) && slices.ContainsFunc(l.gaps[bktObj], func(g gap) bool { return g.contains(key) })
	})
}

// beforeReplay notes the remnants that a transaction makes. They would have a current version, and
// only a part of their content.
func (l *losses) beforeReplay(s *Store, pl *plan) error {
	if s.lacksSplitFor(pl.t) { // the replay ends here, and the PG must not come to exist
		return nil
	}
	p := s.pg(pl.t.PG)
	for _, x := range pl.t.Objs {
		o, err := s.object(p, x.Name)
		switch {
		case err != nil:
			return err
		case x.Remove || x.Replace:
			delete(l.remnants, place{p.id, x.Name})
		case !o.exists && l.mayLackRecord(p, x.Name):
			l.remnants[place{p.id, x.Name}] = true
		}
	}
	return nil
}

// unknownVersion is that of no entry, so a comparison with any replica copies the object again.
var unknownVersion = wire.Version{N: 1}

// mark changes the replayed state so that nothing incomplete passes for whole.
func (l *losses) mark(s *Store) error {
	for at := range l.remnants {
		o, err := s.object(s.pg(at.pg), at.name)
		if err != nil {
			return err
		}
		s.empty(o)
	}
	hasPartial := map[wire.PGID]bool{}
	for _, key := range l.partial {
		name := string(key[8:])
		p := s.pg(s.pg(pgOfKey(key)).owner(name))
		o, err := s.object(p, name)
		if err != nil {
			return err
		}
		if o.exists {
			s.touch(o)
			o.version = unknownVersion
			hasPartial[p.id] = true
		}
	}
	for id := range l.objectsHad { // it may have no other record left
		s.pg(id)
	}
	for _, p := range s.replicatedPGs() {
		// A lost head may have been that of a split, which says whose the objects are.
		lacksLog := len(l.gaps[bktPG]) > 0 || l.touch(bktLog, p.id) || l.touch(bktMeta, p.id)
		if lacksLog {
			p.restartLog()
		}
		if lacksLog || l.logStart || l.logFile || hasPartial[p.id] || slices.ContainsFunc(p.recordKeys(), l.lacksRecords) {
			p.setPhase(phaseSalvaged)
			l.marked++
		}
	}
	for _, p := range s.pgs {
		if p.id.Pool&shardPools != 0 {
			p.setMeta(shardsSalvagedKey, []byte{1})
		}
	}
	if l.outdated {
		l.marked += s.doubtAll()
	}
	return nil
}

func (s *Store) replicatedPGs() []*pgState {
	return slices.DeleteFunc(slices.Collect(maps.Values(s.pgs)), func(p *pgState) bool {
		return p.id.Pool&shardPools != 0
	})
}

// restartLog replaces a log that may have holes with an empty one that ends where it did.
func (p *pgState) restartLog() {
	last := p.tail
	if n := len(p.log); n > 0 {
		last = p.log[n-1].Version
	}
	p.applyLog(&osd.Txn{ResetLog: true, Trim: last, Committed: last})
}

// doubtAll has each whole PG compared with its replicas, if it has any, and returns their number. It is
// for a database whose sound records contradict each other, as after a lost write of a page.
func (s *Store) doubtAll() (marked int) {
	for _, p := range s.replicatedPGs() {
		if !p.empty() && osd.Whole(s, p.id) {
			p.setPhase(phaseUnfinished)
			marked++
		}
	}
	return marked
}
