package fsck

import (
	"bytes"
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// dirPass is the first pass of a Sieve. It finds the final header and names of each directory, and
// passes them on by inode number. Unusual names enter the model at once.
type dirPass struct {
	*Sieve
	salvagedDirs  map[wire.Ino]bool // the model needs what a salvaged journal is about
	salvagedNames map[dentryKey]bool

	ino      wire.Ino // the current directory, if inDir
	inDir    bool
	contents contents

	name    string // its current name, if inName
	inName  bool
	stored  []byte
	replay  *Model   // of the journals' records of that name
	touched wire.Ino // reported last
}

func (s *Sieve) resolveDirs(salvaged []*Salvage) error {
	p := &dirPass{Sieve: s, salvagedDirs: map[wire.Ino]bool{}, salvagedNames: map[dentryKey]bool{}, replay: New(Params{})}
	for _, x := range salvaged {
		for _, e := range x.Entries {
			for _, h := range e.Headers {
				p.salvagedDirs[h.Dir] = true
			}
			for _, n := range e.Dentries {
				p.salvagedNames[dentryKey{n.Dir, n.Name}] = true
			}
		}
	}
	if err := s.scratch.ByDirectory.Drain(p.take); err != nil {
		return err
	}
	p.endDir()
	return s.err
}

func (p *dirPass) take(key uint64, fact []byte) (err error) {
	if ino := wire.Ino(key); !p.inDir || ino != p.ino {
		p.endDir()
		if scope := p.m.p.Scope; !p.m.covers(ino) && ino != scope.Parent && !ino.IsLinksDir() {
			return p.err
		}
		p.ino, p.inDir, p.contents = ino, true, contents{}
	}
	switch c, b := &p.contents, fact[1:]; fact[0] {
	case factJournaledHeader:
		c.Journal, err = true, c.offer(b[8:])
	case factStoredHeader:
		c.Object, err = true, c.offer(b)
	case factBadHeader:
		c.Object, c.BadHeader = true, string(b)
	case factGone:
		c.Object = false
	case factName:
		err = p.takeName(cutSized(b))
	}
	return cmp.Or(err, p.err)
}

// offer takes a header unless a newer one is known.
func (c *contents) offer(b []byte) error {
	h, err := mds.DecodeHeaderBytes(b)
	if c.Header == nil || h.Version > c.Header.Version {
		c.Header = new(completed(h, c.Header))
	}
	return err
}

// inScope reports whether the check is about a name of the current directory.
func (p *dirPass) inScope(name string) bool {
	if p.m.covers(p.ino) {
		return true
	}
	if p.ino.IsLinksDir() {
		ino, err := strconv.ParseUint(name, 16, 64)
		return err == nil && p.m.covers(wire.Ino(ino))
	}
	return name == p.m.p.Scope.Name
}

func (p *dirPass) takeName(name, fact []byte) error {
	if !p.inName || string(name) != p.name {
		p.endName()
		if p.name = string(name); !p.inScope(p.name) {
			return nil
		}
		p.inName, p.stored = true, nil
	}
	fact = bytes.Clone(fact) // decoded records point into it
	if fact[0] == factStored {
		p.stored = fact[1:]
		return nil
	}
	p.contents.Journal = true
	var e mds.EntryRecord
	e.Dentries = slices.Grow(e.Dentries, 1)[:1]
	x := &e.Dentries[0]
	rec, delta := cutSized(fact[9:])
	x.Dir, x.Name, x.Rec = p.ino, p.name, rec
	if len(delta) > 0 {
		x.Delta = &mds.DeltaRecord{}
		if err := wire.Unmarshal(delta, x.Delta); err != nil {
			return err
		}
	}
	defer p.passTouched()
	return p.replay.Entry(0, &e)
}

// passTouched reports the inodes that the current name has led to.
func (p *dirPass) passTouched() {
	for ino := range p.replay.touched { // the sorter puts them in order
		if ino != p.ino && ino != p.touched {
			p.aboutInode(ino, append(p.buf, factTouched))
			p.touched = ino
		}
	}
	clear(p.replay.touched)
}

// finalName returns the newest record of the current name, also in its stored form.
func (p *dirPass) finalName() (n name, encoded []byte) {
	d := p.replay.dirs[p.ino]
	if d == nil || len(d.names) == 0 {
		rec, err := mds.DecodeDentry(p.stored)
		if err != nil {
			return name{bad: err.Error()}, nil
		}
		return name{rec: rec}, p.stored
	}
	if p.stored != nil {
		p.replay.Dentry(p.ino, mds.DentryKey(p.name), p.stored)
	}
	p.replay.completeRecords()
	p.passTouched()
	n = *d.names[p.name]
	clear(d.names)
	clear(p.replay.partial)
	return n, mds.EncodeRecord(&n.rec)
}

func (p *dirPass) endName() {
	if !p.inName {
		return
	}
	p.inName = false
	n, encoded := p.finalName()
	n.name = p.name
	switch salvaged := p.salvagedNames[dentryKey{p.ino, p.name}]; {
	case n.null() && !salvaged:
	case !salvaged && p.mayDefer(&n):
		var rctime wire.Time
		if h := p.contents.Header; h != nil {
			rctime = h.RCtime
		}
		p.contents.Totals.add(totalsOf(&n.rec))
		p.aboutInode(n.rec.Ino, appendDentry(p.buf, p.ino, rctime, p.name, encoded))
	default:
		p.charge(nameBytes + 2*len(encoded))
		p.keepName(p.ino, n)
	}
}

// mayDefer excludes the names that the model needs before it can judge others, and those that a repair looks for.
func (p *dirPass) mayDefer(n *name) bool {
	if n.bad != "" || n.isFrag() || n.rec.Ino < wire.FirstFreeIno || n.rec.Hash != mds.HashName(n.name) ||
		strings.HasPrefix(n.name, lostFoundName) {
		return false
	}
	if p.m.system(p.ino) {
		return n.home() && (p.ino.IsLinksDir() || p.ino.IsStrayDir())
	}
	return n.home() || n.rec.Type != modeDir && n.rec.Nest == nil
}

func (p *dirPass) endDir() {
	if !p.inDir {
		return
	}
	p.endName()
	p.inDir = false
	clear(p.replay.dirs)
	if p.contents.Journal {
		p.aboutInode(p.ino, append(p.buf, factTouched))
	}
	if p.salvagedDirs[p.ino] {
		p.keepContents(p.ino, &p.contents)
	} else {
		p.aboutInode(p.ino, append(append(p.buf, factContents), mds.EncodeRecord(&p.contents)...))
	}
}
