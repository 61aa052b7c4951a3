package watches

import (
	"cmp"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/update"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// Changes are merged for collectNs, or until there are maxCollected.
	collectNs    = 50e6
	maxCollected = 4096
	// maxLinks limits the work of an edit. A file with more is reported through LinkEdited.
	maxLinks = 16
)

// Note takes a journal entry that is about to be submitted.
func (s *Service) Note(e *update.Entry) {
	if len(s.topics) == 0 {
		return
	}
	author := cmp.Or(e.Session, e.Author)
	for _, event := range e.Events {
		t := s.topics[event.Ino]
		c := s.newChange(event.Kinds, event.Inode, author)
		c.Ino, c.Type = event.Ino, event.Type
		if dn := event.Dentry; dn != nil {
			t = s.topicOf(dn.Parent())
			c.Name = dn.Name()
		}
		s.add(t, c)
	}
	if e.Edited != nil {
		s.edited(kindOfEdit(e.Request), e.Edited, author)
	}
	for _, row := range e.Moves {
		s.moved(row)
	}
}

// kindOfEdit follows inotify. Without a request, the edit is a flush of written data.
func kindOfEdit(m *wire.Request) wire.ChangeKinds {
	if m == nil || m.Op == wire.OpClone {
		return wire.ChangeWritten
	}
	onlyMtime := m.Set&(wire.SetMtime|wire.SetMtimeNow) != 0 && m.Set&(wire.SetAtime|wire.SetAtimeNow) == 0
	if m.Op == wire.OpSetattr && (onlyMtime || m.Set&wire.SetSize != 0) {
		return wire.ChangeWritten
	}
	return wire.ChangeAttrs
}

// unknownEdit has all that an edit at another rank may have done to an inode of this type.
func unknownEdit(fileType uint32) wire.ChangeKinds {
	if fileType == record.ModeReg {
		return wire.ChangeWritten | wire.ChangeAttrs | wire.ChangeClosed
	}
	return wire.ChangeAttrs
}

func (s *Service) moved(row record.Subtree) {
	if _, isFrag := cache.FragNumber(row.Name); isFrag {
		s.endAll(s.topics[row.Parent])
	}
	if row.State == record.Exported {
		s.endAll(s.topics[row.Ino])
		s.exported = true
	}
	// An imported file may have an edit that has not reached its links. LinkEdited would take it for reported.
	if in := s.p.Cache.Inode(row.Ino); row.State == record.NoSubtree && in != nil && !in.IsStub() && in.Rec.Edited() {
		s.edited(unknownEdit(in.Rec.Mode&record.ModeType), in, 0)
	}
}

// Closed says that a client's last writer has closed a file, and that its data is flushed.
func (s *Service) Closed(in *cache.Inode, client uint64) {
	if len(s.topics) > 0 {
		s.edited(wire.ChangeClosed, in, client)
	}
}

// LinkEdited says that the recursive statistics have brought an edit of a file to one of its links. They
// tell neither its kind nor its author.
func (s *Service) LinkEdited(dn *cache.Dentry) {
	if in := s.p.Cache.Inode(dn.Ino()); in != nil && !in.IsStub() && in.Rec.Nlink <= maxLinks {
		return // it has been reported
	}
	s.editedElsewhere(dn)
}

// RootEdited says the same of a subdirectory that another rank serves.
func (s *Service) RootEdited(dn *cache.Dentry) {
	if !dn.IsFrag() {
		s.editedElsewhere(dn)
	}
}

func (s *Service) editedElsewhere(dn *cache.Dentry) {
	c := s.newChange(unknownEdit(dn.Type()), nil, 0)
	c.Name = dn.Name()
	c.Ino, c.Type = dn.Ino(), dn.Type()
	s.add(s.topicOf(dn.Parent()), c)
}

// edited reports a change of an inode to its own subscribers, and to those of its directories.
func (s *Service) edited(kinds wire.ChangeKinds, in *cache.Inode, author uint64) {
	c := s.newChange(kinds, in, author)
	c.Ino, c.Type = in.Ino(), in.Rec.Mode&record.ModeType
	s.add(s.topics[in.Ino()], c)
	switch {
	case in.Primary() == nil:
	case !in.InLinksDir():
		c.Name = in.Primary().Name()
		s.add(s.topicOf(in.Parent()), c)
	case in.Rec.Nlink <= maxLinks:
		for link := range in.Rec.AllBacks() {
			c.Name = link.Name
			s.add(s.topics[link.Dir], c)
		}
	}
}

func (s *Service) newChange(kinds wire.ChangeKinds, in *cache.Inode, author uint64) wire.Change {
	s.seq++
	c := wire.Change{Seq: s.seq, Kinds: kinds, Author: author}
	if in != nil {
		v := &in.Rec
		attr := wire.Attr{Mode: v.Mode, UID: v.UID, GID: v.GID, Size: v.Size, Mtime: v.Mtime, Ctime: v.Ctime}
		c.Fingerprint = attr.Fingerprint()
	}
	return c
}

// add appends a change to a topic, which may be nil. An edit joins the last change of the same file.
func (s *Service) add(t *topic, c wire.Change) {
	if t == nil {
		return
	}
	if i, known := t.last[c.Name]; known && c.Kinds&(wire.ChangeArrives|wire.ChangeDeparts) == 0 {
		if last := &t.changes[i]; last.Ino == c.Ino && last.Author == c.Author && last.Kinds&(wire.ChangeDeparts|wire.ChangeClosed) == 0 {
			last.Kinds |= c.Kinds
			last.Fingerprint = c.Fingerprint
			return
		}
	}
	if len(t.changes) == 0 {
		t.last = map[string]int{}
		s.changed = append(s.changed, t)
		s.p.Env.Timers.Advance(&s.sealDue, s.p.Env.Now+collectNs)
	}
	t.last[c.Name] = len(t.changes)
	t.changes = append(t.changes, c)
	s.collected++
}
