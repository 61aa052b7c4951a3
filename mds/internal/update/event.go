package update

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// Event is what an entry does to a name, or to an inode that has lost one, in the terms of users.
type Event struct {
	Kinds  wire.ChangeKinds
	Dentry *cache.Dentry // nil if it concerns only the inode
	Inode  *cache.Inode  // nil if another rank has it
	Ino    wire.Ino
	Type   uint32
}

// Cause tells watchers and the audit log what an entry means. It is not journaled.
type Cause struct {
	Request *wire.Request // nil unless the entry completes one
	Author  uint64        // the client of another rank's transaction
	Events  []Event       // the source of a rename comes first

	Shortens bool // a truncation makes the edited file smaller

	// Of a rename:
	Replaced wire.Ino
	// RemoteDir is the directory of its new name, if another rank has that.
	RemoteDir     string
	RemoteAudited wire.Audited
}

// NoteName records an event of a dentry, while that links to the inode in question.
func (c *Cause) NoteName(kinds wire.ChangeKinds, dn *cache.Dentry) {
	c.Events = append(c.Events, Event{Kinds: kinds, Dentry: dn, Inode: dn.Inode(), Ino: dn.Ino(), Type: dn.Type()})
}

// NoteMoved records that an inode was renamed.
func (c *Cause) NoteMoved(in *cache.Inode) { c.noteInode(wire.ChangeMovedTo, in) }

// NoteLinks records that the link count of an inode has changed.
func (c *Cause) NoteLinks(in *cache.Inode) {
	if in.IsStray() {
		c.noteInode(wire.ChangeRemoved, in)
	} else {
		c.noteInode(wire.ChangeAttrs, in)
	}
}

func (c *Cause) noteInode(kinds wire.ChangeKinds, in *cache.Inode) {
	c.Events = append(c.Events, Event{Kinds: kinds, Inode: in, Ino: in.Ino(), Type: in.Rec.Mode & record.ModeType})
}
