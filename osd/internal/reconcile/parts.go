package reconcile

import (
	"bytes"
	"slices"

	"github.com/capstan-fs/capstan/osd/internal/pglog"
	"github.com/capstan-fs/capstan/wire"
)

// copyOverhead estimates the encoded size of a copy or a step without its data.
const copyOverhead = 64

// parts divides a fix into messages.
type parts struct {
	template wire.ReconFix
	list     []*wire.ReconFix
	size     uint64 // of the last message
}

// withRoom returns the message that takes n more bytes.
func (p *parts) withRoom(n uint64) *wire.ReconFix {
	if len(p.list) == 0 || p.size > 0 && p.size+n > partBytes {
		m := p.template
		m.Part = uint32(len(p.list))
		p.list, p.size = append(p.list, &m), 0
	}
	return p.list[len(p.list)-1]
}

func (p *parts) addCopy(c wire.ObjCopy) {
	m := p.withRoom(c.DataLen())
	m.Objects = append(m.Objects, c)
	p.size += c.DataLen() + copyOverhead
}

func (p *parts) addEntry(e *pglog.Entry, withMuts bool) {
	re, size := wire.ReplEntry{Rec: e.Rec, NoMuts: !withMuts}, uint64(len(e.Rec))
	if withMuts {
		re.Muts = slices.Clone(e.Muts)
		for k := range re.Muts { // the entry's buffer may be reused before this is sent
			re.Muts[k].Data = bytes.Clone(re.Muts[k].Data)
			size += uint64(len(re.Muts[k].Data)) + copyOverhead
		}
	}
	m := p.withRoom(size)
	m.Tail = append(m.Tail, re)
	p.size += size
}

// dataOf lists the data that is sent with a message.
func dataOf(m *wire.ReconFix) (data [][]byte) {
	for i := range m.Objects {
		if d := m.Objects[i].Data; len(d) > 0 {
			data = append(data, d)
		}
	}
	for i := range m.Tail {
		for k := range m.Tail[i].Muts {
			if d := m.Tail[i].Muts[k].Data; len(d) > 0 {
				data = append(data, d)
			}
		}
	}
	return data
}

// stage collects the parts of a fix. None reaches the store before all have arrived.
type stage struct {
	common, upto wire.Version
	parts        []bool
	missing      int
	entries      [][]byte
	tail         [][]wire.ReplEntry // by part
	objs         []wire.ObjCopy
}

// newStage returns nil for a malformed message.
func newStage(m *wire.ReconFix) *stage {
	if m.Parts == 0 || m.Parts > 1<<16 {
		return nil
	}
	return &stage{common: m.Common, upto: m.Upto, parts: make([]bool, m.Parts), tail: make([][]wire.ReplEntry, m.Parts), missing: int(m.Parts)}
}

// take adds a part, and reports whether it was the last one missing.
func (s *stage) take(m *wire.ReconFix, data []byte) bool {
	if len(s.parts) != int(m.Parts) || m.Part >= m.Parts || s.parts[m.Part] {
		return false
	}
	for i := range m.Objects {
		c := &m.Objects[i]
		n := c.DataLen()
		if n > uint64(len(data)) {
			return false
		}
		c.Data, data = data[:n:n], data[n:]
	}
	for i := range m.Tail {
		n := uint64(0)
		for k := range m.Tail[i].Muts {
			n += uint64(m.Tail[i].Muts[k].DataLen)
		}
		if n > uint64(len(data)) || wire.CutOpData(m.Tail[i].Muts, data[:n:n]) != nil {
			return false
		}
		data = data[n:]
	}
	s.parts[m.Part], s.tail[m.Part] = true, m.Tail
	s.missing--
	s.objs = append(s.objs, m.Objects...)
	if m.Part == 0 {
		s.entries = m.Entries
	}
	return s.missing == 0
}
