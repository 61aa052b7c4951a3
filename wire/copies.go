package wire

// The conversation of ranks that have names of one directory together (docs/internals/ranks.md, level 1 of DirLock). The rank that
// has the directory gives each of them a copy of it. Copies have no contents: they are what the words of package
// locker are about, which say when each rank may change names, and when clients may trust them all. A copy
// is known by the directory and a number, which rises over the lives of its giver: what is said of another one means nothing.
const (
	TCopy Type = BasePeer + 0xa0 + iota
	TCopySays
)

func init() {
	Register[Copy]()
	Register[CopySays]()
}

// Copy is the giver's side: a word of package locker, or without one the beginning of a copy, in a state by its name.
type Copy struct {
	_msgpack struct{} `msgpack:",as_array"`
	Ino      Ino
	ID       uint64
	Word     uint8
	State    string
}

// CopySays is the side of who has a copy: a word of package locker, or without one that the copy is there. Behind each the
// giver knows what the rank has of the directory, until it may change that again. Lost: what was said may not have
// arrived, the copy is to be given anew.
type CopySays struct {
	_msgpack     struct{} `msgpack:",as_array"`
	Ino          Ino
	ID           uint64
	Word         uint8
	Lost         bool
	Entries      uint64
	Subdirs      uint64
	Change       uint64
	Mtime, Ctime Time
}

// WireType implements Message.
func (*Copy) WireType() Type     { return TCopy }
func (*CopySays) WireType() Type { return TCopySays }
