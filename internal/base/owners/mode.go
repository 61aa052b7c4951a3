package owners

// MaxBytes is the size of a table at which counting stops. It holds about 100 000 rows.
const MaxBytes = 1 << 20

// Mode says whether a dirfrag counts the owners of its entries and of its own inode. The tables of a
// directory's fragments are part of its table in any mode.
type Mode uint8

// Modes.
const (
	Off     Mode = iota
	Inner        // it counts, and so does its parent
	Top          // it counts, and keeps the table from its parent, which does not
	TooMany      // its table has outgrown MaxBytes, so it has stopped counting
)

// Counts reports whether entries are counted.
func (m Mode) Counts() bool { return m == Inner || m == Top }

// Private reports whether the parent's copy of the statistics lacks the table.
func (m Mode) Private() bool { return m == Top || m == TooMany }
