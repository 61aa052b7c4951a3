package faults

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/capstan-fs/capstan/integration/internal/site"
	"github.com/capstan-fs/capstan/integration/internal/weakdisk"
)

// A harm is one thing that a disk does to a stored structure.
type harm string

const (
	garbled    harm = "garbled"
	zeroed     harm = "zeroed"
	unreadable harm = "unreadable"
	lostWrite  harm = "lost-write" // of one block
	older      harm = "older"      // all blocks of the file
	cut        harm = "cut"
	missing    harm = "missing"
)

var (
	ofSectors    = []harm{garbled, zeroed, unreadable}
	ofLargeFiles = []harm{lostWrite, older, cut, missing}
	// Small files are replaced by a rename, so their older versions are those of an older image.
	ofSmallFiles = []harm{garbled, zeroed, unreadable, cut, missing}
)

// A structure is a part of a file that a server stores.
type structure struct {
	name  string
	file  string // below the directory of its daemon or server
	harms []harm
	// offset finds a byte of it. Nil means one in the middle of the file.
	offset func(*round, string) int64
	// named is a pattern that a warning must match, beside the directory. Empty: the damage may be harmless.
	named string
}

func start(*round, string) int64 { return 8 }

const dataFile = "store/block" // or the raw device

// osdStructures are tried one after the other. Missing files come last, since they cost the whole store.
var osdStructures = []structure{
	{"data", dataFile, ofSectors, (*round).markerIn, `corrupt or unreadable data`},
	{"bulk-data", dataFile, ofSectors, (*round).randomDataIn, ``}, // a shard, or a block that is free again
	{"data-head", dataFile, ofSectors, start, `(head of block|label of \S+) was damaged`},
	{"log-head", "store/wal", ofSectors, start, `head of wal was damaged`},
	{"log-record", "store/wal", ofSectors, (*round).markerIn, ``}, // a checkpoint may have passed it
	{"database-head", "store/meta.db", ofSectors, func(*round, string) int64 { return 40 }, `head of meta\.db was damaged`},
	{"database-page", "store/meta.db", ofSectors, (*round).leafIn, `meta\.db`},
	{"log", "store/wal", ofLargeFiles, nil, `wal is (truncated|missing)`},
	{"data-file", dataFile, ofLargeFiles, nil, `block (was cut|is missing)`},
	{"database", "store/meta.db", ofLargeFiles, nil, `meta\.db`},
}

var monitorStructures = []structure{
	{"raft-page", "store/raft.db", ofSectors, (*round).leafIn, `raft\.db is damaged`},
	{"raft", "store/raft.db", ofLargeFiles, nil, `store(/raft\.db)? is damaged`},
}

// smallFile is tried beside the other structures, whose repair must not depend on it.
func smallFile(file string) []structure {
	name := filepath.Base(file)
	return []structure{{name, file, ofSmallFiles, nil, name + ` was (garbled|cut|empty|missing|unreadable), and was restored`}}
}

// A trial is one harm to one structure of the daemon or server in dir.
type trial struct {
	structure
	harm  harm
	owner string
	// place returns the directory, and the raw device if there is one.
	place func(*site.Server) site.OSD
}

func (x trial) String() string { return x.owner + "/" + x.name + "/" + string(x.harm) }

func trialsOf(owner string, place func(*site.Server) site.OSD, structures []structure) (all []trial) {
	for _, s := range structures {
		for _, h := range s.harms {
			all = append(all, trial{s, h, owner, place})
		}
	}
	return all
}

// mustBeNamed is false for writes that are lost: the daemon may not have needed them any more.
func (x trial) mustBeNamed() bool { return x.named != "" && x.harm != lostWrite && x.harm != older }

// round is the state in which the trials of one power cut are prepared.
type round struct {
	t      *testing.T
	rng    *rand.Rand
	victim *site.Server
	marker string // occurs in all data that the round has written
}

// find returns the path and size of a trial's file. The size is negative if this server has no such file.
func (r *round) find(x trial) (path string, size int64) {
	place := x.place(r.victim)
	path = filepath.Join(place.Dir, x.file)
	if x.file == dataFile && place.Device != "" {
		path = place.Device
	}
	info, err := os.Stat(path)
	if errors.Is(err, os.ErrNotExist) {
		return path, -1
	}
	must(r.t, err)
	return path, info.Size()
}

// harmFile cuts or removes a file, and reports whether the trial is of that kind.
func (r *round) harmFile(x trial) bool {
	switch path, size := r.find(x); {
	case size < 0:
		return false
	case x.harm == missing:
		must(r.t, os.Remove(path))
	case x.harm == cut && filepath.Ext(path) == ".db": // most of such a file is unused
		must(r.t, os.Truncate(path, 3*weakdisk.PageBytes))
	case x.harm == cut:
		must(r.t, os.Truncate(path, size/4/weakdisk.PageBytes*weakdisk.PageBytes))
	default:
		return false
	}
	return true
}

// harmDisk finds the structure of any other trial while its disk is mounted. It returns what is to be done
// to the unmounted disk, or nil if there is nothing to harm.
func (r *round) harmDisk(x trial) (apply func()) {
	path, size := r.find(x)
	if size < 0 {
		return nil
	}
	at := r.victim.Locate(path)
	if x.harm == older || x.harm == lostWrite {
		pages := at.Written()
		if len(pages) == 0 {
			return nil
		} else if x.harm == lostWrite {
			pages = []int64{pages[r.rng.IntN(len(pages))]}
		}
		return func() { at.Disk.Rewind(pages) }
	}
	off := size / 2
	if x.offset != nil {
		off = x.offset(r, path)
	}
	if off < 0 || at.Offset(off) < 0 {
		return nil
	}
	damage := map[harm]func(int64){garbled: at.Disk.FlipBit, zeroed: at.Disk.ZeroSector, unreadable: at.Disk.MakeUnreadable}[x.harm]
	return func() { damage(at.Offset(off)) }
}

// markerIn finds data of this round, or returns -1.
func (r *round) markerIn(path string) int64 {
	content, err := os.ReadFile(path)
	must(r.t, err)
	return int64(bytes.Index(content, []byte(r.marker)))
}

// randomDataIn picks a block of the bulk files or of their shards, or returns -1.
func (r *round) randomDataIn(path string) int64 {
	content, err := os.ReadFile(path)
	must(r.t, err)
	var found []int64
	for off := 2 * weakdisk.PageBytes; off+weakdisk.PageBytes <= len(content); off += weakdisk.PageBytes {
		if looksRandom(content[off:][:weakdisk.PageBytes]) {
			found = append(found, int64(off))
		}
	}
	if len(found) == 0 {
		return -1
	}
	return found[r.rng.IntN(len(found))]
}

// looksRandom tells a block of random, compressed or encrypted bytes from text and metadata.
func looksRandom(block []byte) bool {
	var seen [256]bool
	distinct := 0
	for _, b := range block {
		if !seen[b] {
			seen[b] = true
			distinct++
		}
	}
	return distinct > 240
}

// leafIn returns the number of elements in the header of a live leaf, other than a database's root.
func (r *round) leafIn(path string) int64 {
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true, PreLoadFreelist: true})
	must(r.t, err)
	var leaves []int
	err = db.View(func(tx *bbolt.Tx) error {
		for id := 2; ; id++ {
			page, err := tx.Page(id)
			if page == nil {
				root := int(tx.Cursor().Bucket().Root())
				leaves = slices.DeleteFunc(leaves, func(id int) bool { return id == root })
				return err
			}
			if page.Type == "leaf" {
				leaves = append(leaves, id)
				id += page.OverflowCount
			}
		}
	})
	must(r.t, errors.Join(err, db.Close()))
	if len(leaves) == 0 {
		return -1
	}
	return int64(leaves[r.rng.IntN(len(leaves))])*weakdisk.PageBytes + 10
}
