package fsck

import (
	"fmt"
	"io"
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// Code names a kind of damage. Codes keep their meaning; new ones may come.
type Code string

// The codes. What each means and what --repair does about it is in Codes.
const (
	JournalDamaged   Code = "JOURNAL_DAMAGED"
	UpdatesLost      Code = "UPDATES_LOST"
	JournalLeftover  Code = "JOURNAL_LEFTOVER"
	DentryUnreadable Code = "DENTRY_UNREADABLE"
	HeaderUnreadable Code = "HEADER_UNREADABLE"
	SystemMissing    Code = "SYSTEM_DIR_MISSING"
	InodeTwice       Code = "INODE_TWICE"
	NameDangling     Code = "NAME_DANGLING"
	HomeMisplaced    Code = "HOME_MISPLACED"
	InodeUnnamed     Code = "INODE_UNNAMED"
	DirLoop          Code = "DIR_LOOP"
	DirOrphan        Code = "DIR_ORPHAN"
	DirMissing       Code = "DIR_OBJECT_MISSING"
	FragHeader       Code = "FRAG_HEADER"
	NameMisfiled     Code = "NAME_MISFILED"
	SubtreeTable     Code = "SUBTREE_TABLE"
	LinkCount        Code = "LINK_COUNT"
	BackPointers     Code = "BACK_POINTERS"
	TypeWrong        Code = "TYPE_WRONG"
	CookieTwice      Code = "COOKIE_TWICE"
	DirCounts        Code = "DIR_COUNTS"
	DirVersion       Code = "DIR_VERSION"
	RstatCharge      Code = "RSTAT_CHARGE"
	RstatSums        Code = "RSTAT_SUMS"
	RstatStale       Code = "RSTAT_STALE"
	DataOrphan       Code = "DATA_ORPHAN"
	DataBeyond       Code = "DATA_BEYOND_SIZE"
	DataOtherPool    Code = "DATA_IN_OTHER_POOL"
	DataLost         Code = "DATA_LOST"
	CutForgotten     Code = "CUT_FORGOTTEN"
	IndexWrong       Code = "INDEX_WRONG"
	IndexStale       Code = "INDEX_STALE"
	InoAboveTable    Code = "INO_ABOVE_TABLE"
	ObjectUnknown    Code = "OBJECT_UNKNOWN"
	SnapshotDamaged  Code = "SNAPSHOT_DAMAGED"
	SnapshotLeftover Code = "SNAPSHOT_LEFTOVER"
	SnapshotTable    Code = "SNAPSHOT_TABLE"
	SnapshotLost     Code = "SNAPSHOT_LOST"
	HoldMissing      Code = "HOLD_MISSING"
	ObjectUnreadable Code = "OBJECT_UNREADABLE"
)

// CodeInfo explains a code.
type CodeInfo struct {
	Code   Code
	Means  string
	Repair string // "": nothing, it is left
}

// Codes is the table of docs/guides/repair.md, in the order in which things are looked at.
var Codes = []CodeInfo{
	{JournalDamaged, "A journal is unreadable or lost durable records. The check stops.", "apply the readable entries and start a new journal (--undo leaves this)"},
	{UpdatesLost, "A directory changed in a lost part of a journal. Only a repair reports this.", "keep what the other entries say; review the directory"},
	{DentryUnreadable, "A dentry record is unreadable.", "remove it and recover its target as an orphan; a subtree root keeps its name"},
	{HeaderUnreadable, "A directory header is missing or unreadable.", "rebuild it from the entries"},
	{SystemMissing, "The root, a links or a stray directory has no entry.", "recreate the entry, keeping the contents"},
	{InodeTwice, "Two dentries embed one inode, or name one directory.", "keep the newer; the other becomes a hard link (file) or is removed (directory)"},
	{NameDangling, "A dentry points to a missing inode.", "remove it; for a directory with contents, recreate the inode"},
	{HomeMisplaced, "An inode is misfiled in, or missing from, its links or stray directory.", "move it"},
	{InodeUnnamed, "An inode in a links directory has no name.", "link it under its journaled name or in /lost+found"},
	{DirLoop, "A directory is its own ancestor.", "move one directory of the cycle to /lost+found"},
	{DirOrphan, "A directory object has no dentry, or a removed one has entries.", "reattach it where it belongs or as /lost+found/NUMBER; remove it if empty"},
	{DirMissing, "A directory has no object; its entries are lost.", "create an empty one"},
	{FragHeader, "Directory and fragment headers disagree.", "rewrite them"},
	{NameMisfiled, "An entry is in the wrong fragment, or in two.", "move it; of two, keep the one in the right fragment"},
	{SubtreeTable, "The ranks' subtree tables disagree with the tree.", "rewrite the rows from the tree (--undo leaves this)"},
	{LinkCount, "A link count is wrong.", "recount"},
	{BackPointers, "An inode's back-pointers differ from its names.", "rewrite them"},
	{TypeWrong, "Dentry and inode differ in file type.", "use the inode's type"},
	{CookieTwice, "Two entries share a readdir cookie.", "give the later one a new cookie"},
	{DirVersion, "A directory's version is below an entry's.", "raise it"},
	{DirCounts, "A directory's entry counts are wrong.", "recount"},
	{RstatCharge, "A hard-linked file is not counted once, at its first name.", "count it there"},
	{RstatSums, "Recursive statistics differ from the sum of the entries.", "recompute them"},
	{RstatStale, "A parent has stale statistics and no update is pending.", "propagate them to the root"},
	{DataOrphan, "Data objects have no inode.", "recover them as /lost+found/NUMBER"},
	{DataBeyond, "A file has data past its size and every write range.", "truncate it, saving the bytes in the undo log"},
	{DataOtherPool, "A file has objects in a pool that its layout does not name.", "give it that pool if its own has no data; remove them if its own has as much"},
	{DataLost, "Data of a file was in a lost PG or in lost shards. Reads of it fail with EIO; `capstan damage ls` has the ranges.", ""},
	{CutForgotten, "A truncate was left unfinished.", "finish it"},
	{IndexWrong, "An inode's index entry is wrong, so its file handles go stale.", "rewrite it"},
	{IndexStale, "An index entry has no inode.", "remove it"},
	{InoAboveTable, "An inode number in use would be allocated again.", "advance the table (--undo leaves this)"},
	{JournalLeftover, "An interrupted trim left a journal object.", "remove it"},
	{ObjectUnknown, "The metadata pool holds a foreign object.", ""},
	{SnapshotDamaged, "A part of a snapshot cannot be read, or its directories do not fit together.", ""},
	{SnapshotLeftover, "Old data is kept for a snapshot that no longer exists.", "free it; this cannot be undone"},
	{SnapshotTable, "The table of snapshots is lost or damaged.", "rebuild it with the snapshots that clones read from; this cannot be undone"},
	{SnapshotLost, "Old data is kept for snapshots that were lost with their table. `capstan damage accept --all` frees it.", ""},
	{HoldMissing, "Nothing keeps the snapshot that a clone reads from.", "store the hold again"},
	{ObjectUnreadable, "A metadata object cannot be read at all. While that is so, a repair leaves the tree alone.", ""},
}

func infoOf(c Code) CodeInfo {
	i := slices.IndexFunc(Codes, func(x CodeInfo) bool { return x.Code == c })
	return Codes[i]
}

// Finding is one thing that cannot be.
type Finding struct {
	Code     Code   `json:"code"`
	Subject  string `json:"subject"` // an inode, a name, an object: the same for the same damage
	Path     string `json:"path"`    // where it is in the tree, when it is
	What     string `json:"what"`
	Means    string `json:"means"`
	Repair   string `json:"repair"` // what --repair does; "": nothing
	Repaired bool   `json:"repaired"`

	fix func()
}

// OfObject is a finding about a whole object of the metadata pool.
func OfObject(code Code, object, what string) Finding {
	return Finding{Code: code, Subject: object, What: what, Means: infoOf(code).Means, Repair: infoOf(code).Repair}
}

// OfLostData is the finding about a file that has lost data.
func OfLostData(ino wire.Ino, path, what string) Finding {
	return Finding{Code: DataLost, Subject: ino.String(), Path: path, What: what, Means: infoOf(DataLost).Means}
}

// Detach makes findings let go of their model, so that it can be freed while they are kept.
func Detach(found []Finding) []Finding {
	found = slices.Clone(found)
	for i := range found {
		found[i].fix = nil
	}
	return found
}

// Key tells findings apart over several readings.
func (f *Finding) Key() string { return string(f.Code) + " " + f.Subject }

// Text is the finding for people.
func (f *Finding) Text() string {
	s := fmt.Sprintf("%s %s", f.Code, f.Subject)
	if f.Path != "" {
		s += " (" + f.Path + ")"
	}
	s += ": " + f.What
	switch {
	case f.Repaired:
		s += ". Repaired: " + f.Repair
	case f.Repair != "":
		s += ". --repair: " + f.Repair
	}
	return s
}

// WriteCodes writes the table of docs/guides/repair.md.
func WriteCodes(w io.Writer) error {
	_, err := fmt.Fprint(w, "| code | meaning | repair |\n|---|---|---|\n")
	for _, c := range Codes {
		r := c.Repair
		if r == "" {
			r = "none"
		}
		if err == nil {
			_, err = fmt.Fprintf(w, "| `%s` | %s | %s |\n", c.Code, c.Means, r)
		}
	}
	return err
}

// OfSnapshot is a finding about a snapshot.
func OfSnapshot(code Code, id wire.SnapID, path, what string) Finding {
	f := Finding{Code: code, Subject: fmt.Sprintf("snapshot %d", id), Path: path, What: what}
	for _, c := range Codes {
		if c.Code == code {
			f.Means, f.Repair = c.Means, c.Repair
		}
	}
	return f
}
