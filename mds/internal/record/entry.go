package record

import "github.com/capstan-fs/capstan/wire"

// Entry is a journal entry as it is decoded. It has the new records of all that an update changed
// (ES5), and names the request.
type Entry struct {
	Session  uint64
	Tid      wire.Tid
	Ino      wire.Ino
	Oldest   wire.Tid
	Dentries []EntryDentry
	Headers  []EntryHeader
	Opened   []Session
	Closed   []uint64
	InoEnd   wire.Ino // if not 0, inode numbers below it may be in use
	Tables   *Tables
	Moves    []Subtree
	Parts    []Transaction
}

// EntryDentry holds an encoded Dentry.
type EntryDentry struct {
	Dir   wire.Ino
	Name  string
	Rec   []byte
	Delta *Delta `wire:"optional"` // what Rec leaves out
}

// EntryHeader holds an encoded Header.
type EntryHeader struct {
	Dir wire.Ino
	Rec []byte
}

// Session is the durable part of a client's session.
type Session struct {
	Instance wire.Instance
	Host     string
	Oldest   wire.Tid
	Done     []Completed
}

// Completed is a request or flush that took effect, and its inode.
type Completed struct {
	Tid wire.Tid
	Ino wire.Ino
}

// Tables begins a segment. It has all state that is not in dirfrags, so replay may start there.
type Tables struct {
	Sessions []Session
	InoEnd   wire.Ino
	InoMax   wire.Ino
	Owing    []wire.Ino // inodes whose statistics may not have reached their parents, and files being written
	Moves    []Subtree  // XP6
	Parts    []Transaction
}

// SubtreeState says who has authority over a subtree.
type SubtreeState uint8

// States of a Subtree.
const (
	NoSubtree SubtreeState = iota // removes the row
	Exported                      // Rank has the directory
	Imported                      // this rank has the directory, and Rank has its dentry
	Importing                     // Rank has offered it and has not announced the outcome
)

// Subtree is a row of the subtree table.
type Subtree struct {
	Ino     wire.Ino
	State   SubtreeState
	Rank    wire.Rank
	Attempt uint64
	Named   bool // this rank has the dentry
	Parent  wire.Ino
	Name    string
	Path    string // at the time of the export

	// While importing: what to install, as the exporter sent it.
	Pin    int32 // rank + 1
	Dentry []byte
	Header []byte
	Bounds []wire.Bound // nested subtrees, whose dentries come along
}

// TransactionState is the state of a two-phase commit at one rank.
type TransactionState uint8

// States of a Transaction.
const (
	Finished  TransactionState = iota // removes the record
	Prepared                          // at a participant
	Committed                         // at the coordinator
)

// Transaction is a rank's record of a two-phase commit.
type Transaction struct {
	State TransactionState
	By    wire.Rank // the coordinator
	ID    uint64
	Left  []wire.Rank // committed: participants that have not acknowledged
	Path  string      // committed: the destination directory, for display
	Part  []byte      // prepared: the encoded wire.Prepare
}
