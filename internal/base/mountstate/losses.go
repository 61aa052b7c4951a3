package mountstate

import (
	"bytes"

	"github.com/capstan-fs/capstan/wire"
)

// Loss is a change that a program has seen succeed, and that the file system does not have. A change with
// several authors has one record for each, all with the same Number.
type Loss struct {
	Number uint64 // counts the losses of the mount, from 1
	Ino    wire.Ino
	Bytes  uint64
	UnixNs int64 // when the loss was noticed, by this host's clock

	// Unreported has the inodes whose next fsync fails. An entry becomes 0 once an fsync has failed.
	Unreported [3]wire.Ino
	// OpenFile is the file that was open for writing, and can therefore tell the author. It may be 0.
	OpenFile wire.Ino
	// Before is the time before which a file must have been made, for Stops and Merged to apply to it.
	Before wire.Time

	By    Program
	Owner uint32 // of the file
	Errno uint32 // 0: EIO
	// Spared is a process that a close has told, or will tell. Stops does not apply to it or its descendants. It may be 0.
	Spared uint32

	OfHost       bool // By.Session is a session of this host
	SessionEnded bool
	FailsSyncs   bool // until the loss is accepted
	Stops        bool // the author may destroy no older file
	ToldUser     bool // a sync or fsync of the author's user has failed
	ToldCloser   bool // the close of a handle has failed that was opened after the loss
	ToldAdmin    bool // a sync of an administrator has failed
	Merged       bool // the record stands for many losses, whose inodes are no longer known
	Announced    bool // it has been sent to the cluster's events

	What  [32]byte // see Text; empty: the record is not listed
	Cause [160]byte
	Path  [512]byte

	SparedAlone bool     // the descendants of Spared stay stopped
	SparedName  [16]byte // see Text; with SparedAlone, so does Spared once it has another command name

	// Untold has the sessions that were running when that of the author ended, and whose sync has yet to fail.
	Untold SessionSet

	// Guards says that the file lacks buffered writes, and cannot be updated in place until an fsync has failed.
	Guards bool
}

// SessionSet has one bit for all sessions whose numbers leave the same remainder.
type SessionSet [256]byte

// Add adds a session.
func (s *SessionSet) Add(session uint32) { s[session/8%uint32(len(s))] |= 1 << (session % 8) }

// MayHave is false only for a session that was not added.
func (s *SessionSet) MayHave(session uint32) bool {
	return s[session/8%uint32(len(s))]&(1<<(session%8)) != 0
}

// Text returns the string in a field of Loss, which ends at the first NUL.
func Text(field []byte) string {
	text, _, _ := bytes.Cut(field, []byte{0})
	return string(text)
}

// SetText stores a string in such a field. A string that does not fit ends with dots.
func SetText(field []byte, text string) {
	const dots = "..."
	if len(text) > len(field) {
		text = text[:len(field)-len(dots)] + dots
	}
	clear(field[copy(field, text):])
}

// Writer is an author of the latest changes of a file. It counts only while the Inode is Unsynced or Dirty.
type Writer struct {
	Ino wire.Ino
	By  Program
}

// Unconfirmed is a request that a rank has answered before it was durable. Unlike a Message, a successor
// does not send it again, and only asks whether it took effect.
type Unconfirmed struct {
	Tid    wire.Tid
	Inodes [3]wire.Ino // the inode or directory that it names, the new directory and the target; each may be 0
	By     Program
	UID    uint32 // of the request
	Rank   wire.Rank
	Op     wire.Op
	Name   Name
}
