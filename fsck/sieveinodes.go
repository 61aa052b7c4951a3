package fsck

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// inodePass is the second pass of a Sieve. It folds each inode, or keeps it in the model.
type inodePass struct {
	*Sieve
	unsettled map[wire.Ino]bool // subtree roots, and what transactions are about

	in      inode
	judged  bool // all facts but its data objects have come
	isSound bool
	counted int // data objects of it that the model does not need

	countedBytes uint64 // in those objects
}

func (s *Sieve) siftInodes() error {
	p := &inodePass{Sieve: s, unsettled: map[wire.Ino]bool{}}
	for k, row := range s.m.lines {
		p.unsettled[k.ino], p.unsettled[row.Parent] = true, true
	}
	for _, part := range s.m.parts {
		for _, ino := range part.About() {
			p.unsettled[ino] = true
		}
	}
	if err := s.scratch.ByInode.Drain(p.take); err != nil {
		return err
	}
	p.endInode()
	return s.err
}

func (p *inodePass) take(key uint64, fact []byte) error {
	if wire.Ino(key) != p.in.ino {
		p.endInode()
		p.in = inode{ino: wire.Ino(key), names: p.in.names[:0], facts: p.in.facts[:0]}
		p.judged, p.counted, p.countedBytes = false, 0, 0
	}
	if fact[0] == factTouched && p.in.touched || fact[0] == factOwing && p.in.owing {
		return p.err
	}
	if fact[0] != factBlock {
		return cmp.Or(p.in.add(fact), p.err)
	}
	if b := decodeBlock(fact); p.judge() && p.m.soundBlock(&p.in, b) {
		p.counted++
		p.countedBytes += b.Size
	} else if p.charge(blockBytes) {
		p.m.data[p.in.ino] = append(p.m.data[p.in.ino], b)
	}
	return p.err
}

func (p *inodePass) judge() bool {
	if !p.judged {
		p.in.touched = p.in.touched && !p.m.standsStill(&p.in)
		p.judged, p.isSound = true, !p.unsettled[p.in.ino] && p.m.sound(&p.in)
	}
	return p.isSound
}

func (p *inodePass) endInode() {
	in, sum := &p.in, &p.m.folding.sum
	sum.DataObjects += p.counted
	if len(p.m.data[in.ino]) > 0 {
		p.m.soundBytes[in.ino] = p.countedBytes
	}
	if !p.judge() || len(p.m.data[in.ino]) > 0 {
		p.keep(in)
		return
	}
	sum.Files += min(p.counted, 1)
	p.m.folding.count(in, +1)
	if in.contents != nil && len(in.names) > 0 && p.err == nil {
		p.err = p.scratch.Directories.Add(uint64(in.ino), in.facts)
	}
}

// keep puts an inode into the model, and takes its names out of the totals of their directories.
func (s *Sieve) keep(in *inode) {
	if !s.charge(max(otherBytes, nameBytes*len(in.names)) + 2*len(in.facts)) {
		return
	}
	for _, n := range in.names {
		s.keepName(n.dir, name{name: n.name, rec: n.rec})
		s.m.dirs[n.dir].folded.subtract(totalsOf(&n.rec))
	}
	if in.contents != nil {
		s.keepContents(in.ino, in.contents)
	}
	if in.index != nil {
		s.m.IndexLine(in.ino, in.index)
	}
	if in.touched {
		s.m.touched[in.ino] = true
	}
	if in.owing {
		s.m.owing[in.ino] = true
	}
}

func (s *Sieve) keepName(dir wire.Ino, n name) {
	n.dir = s.m.dir(dir)
	n.dir.names[n.name] = &n
}

func (s *Sieve) keepContents(ino wire.Ino, c *contents) {
	s.charge(otherBytes)
	d := s.m.dir(ino)
	d.object, d.journal, d.badHdr = c.Object, d.journal || c.Journal, c.BadHeader
	if c.Header != nil {
		d.header(*c.Header)
	}
	d.folded.add(c.Totals)
}

// loadAncestors brings back the folded directories that the model refers to, and those above them.
func (s *Sieve) loadAncestors() error {
	var wanted []wire.Ino
	for _, d := range s.m.dirs {
		wanted = append(wanted, d.ino, d.hdr.Of)
		for _, n := range d.names {
			if n.isDir() && len(n.rec.Inode.Backs) > 0 {
				wanted = append(wanted, n.rec.Inode.Backs[0].Dir)
			}
		}
	}
	slices.Sort(wanted)
	for _, ino := range slices.Compact(wanted) {
		for ino >= wire.FirstFreeIno && s.err == nil {
			ino, s.err = s.unfoldDir(ino)
		}
	}
	return s.err
}

// unfoldDir keeps a directory if it is folded, and then returns its parent.
func (s *Sieve) unfoldDir(ino wire.Ino) (parent wire.Ino, err error) {
	if d := s.m.dirs[ino]; d != nil && (d.object || d.journal) {
		return 0, nil
	}
	facts, err := s.scratch.Directories.Get(uint64(ino))
	in := &inode{ino: ino}
	for fact := []byte(nil); len(facts) > 0 && err == nil; {
		fact, facts = cutSized(facts)
		err = in.add(fact)
	}
	if err != nil || len(in.names) == 0 {
		return 0, err
	}
	s.m.folding.count(in, -1)
	s.keep(in)
	return in.names[0].dir, s.err
}
