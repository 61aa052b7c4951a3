package lostdata

// GuessedXattr is the hidden xattr of a file whose size and layout a repair has guessed. Its value says
// why, for people. Ranks let nobody open such a file, until the xattr is removed or the file is emptied.
const GuessedXattr = "ceph.file.guessed"

// IncompleteXattr marks the object of a dirfrag that a repair has left in doubt, until that is accepted.
// Its value is one Doubt.
const IncompleteXattr = "incomplete"

// Doubt says what may be wrong with a directory.
type Doubt byte

// The doubts.
const (
	MayLackNames Doubt = iota + 1
	HasOrphans         // it is a lost+found
)
