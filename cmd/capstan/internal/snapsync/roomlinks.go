package snapsync

import (
	"context"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/app/snapdiff"
	"github.com/capstan-fs/capstan/internal/base/nofollow"
	"github.com/capstan-fs/capstan/wire"
)

// maxLinkedFiles bounds each table of linkedFiles. Further files count as freed, or as needing no room.
const maxLinkedFiles = 1 << 18

// linkedFiles collects the hard-linked files among the changes of a restore, by inode number. Such a file
// frees its room only with its last name, and needs room only if the live tree has it under no name.
type linkedFiles struct {
	leaving  map[uint64]*linkedFile
	arriving map[uint64]*linkedFile
}

type linkedFile struct {
	stat     *syscall.Stat_t
	names    uint64 // among the changes
	replaces int64  // the size of the live version
	stays    bool   // the restore links to the live file
}

func (f *linkedFile) hasOtherNames() bool { return f.names < uint64(f.stat.Nlink) }

func isLinked(st *syscall.Stat_t) bool {
	return st != nil && st.Mode&unix.S_IFMT != unix.S_IFDIR && st.Nlink > 1
}

// entryOf returns nil if the table is full.
func entryOf(table *map[uint64]*linkedFile, st *syscall.Stat_t) *linkedFile {
	if *table == nil {
		*table = map[uint64]*linkedFile{}
	}
	if (*table)[st.Ino] == nil && len(*table) < maxLinkedFiles {
		(*table)[st.Ino] = &linkedFile{stat: st}
	}
	return (*table)[st.Ino]
}

// add takes a change, and reports whether it has accounted for it.
func (l *linkedFiles) add(c snapdiff.Change) bool {
	if !isLinked(c.Old) && !isLinked(c.New) {
		return false
	}
	// A file with one name is changed in place.
	if c.Old != nil && c.New != nil && (!isLinked(c.Old) || sameVersion(c.Old, c.New)) {
		if f := entryOf(&l.arriving, c.New); f != nil {
			f.stays = true
		}
		return isLinked(c.Old)
	}
	if c.Old != nil {
		f := entryOf(&l.leaving, c.Old)
		if f == nil {
			return false
		}
		f.names++
	}
	if c.New != nil {
		if f := entryOf(&l.arriving, c.New); f != nil {
			f.names++
			f.replaces = max(f.replaces, sizeOf(c.Old))
		}
	}
	return true
}

func sameVersion(a, b *syscall.Stat_t) bool {
	return a.Size == b.Size && a.Mtim == b.Mtim && a.Mode == b.Mode && a.Uid == b.Uid && a.Gid == b.Gid
}

// addTo counts the files as copies, unless they are known to stay.
func (l *linkedFiles) addTo(d *demand) {
	// The quota of a directory counts each name, and that of an owner each file.
	for _, f := range l.leaving {
		names := int64(f.names)
		if !f.hasOtherNames() {
			d.count(f.stat, growth{bytes: -f.stat.Size, files: -1})
			names--
		}
		d.grow(wire.Everyone, growth{files: -names})
	}
	for _, f := range l.arriving {
		names := int64(f.names)
		if !f.stays {
			d.count(f.stat, growth{bytes: f.stat.Size, files: 1, added: max(0, f.stat.Size-f.replaces)})
			d.written += min(f.stat.Size, f.stat.Blocks*512)
			names--
		}
		d.grow(wire.Everyone, growth{files: names})
	}
}

// findStaying walks the source if some files have names that the changes lack. Such a name lies outside
// the restored directory, or else the live tree has it too, and the file stays.
func (l *linkedFiles) findStaying(ctx context.Context, jobs int, source *node) error {
	met := map[uint64]uint64{}
	for ino, f := range l.arriving {
		if !f.stays && f.hasOtherNames() {
			met[ino] = 0
		}
	}
	if len(met) == 0 {
		return nil
	}
	mask, err := snapdiff.InoMask(source)
	if err != nil {
		return err
	}
	var mu sync.Mutex
	incomplete := false
	walk := nofollow.Walk{Jobs: jobs,
		Visit: func(f *nofollow.Found) (bool, error) {
			mu.Lock()
			defer mu.Unlock()
			if _, wanted := met[f.Ino^mask]; wanted {
				met[f.Ino^mask]++
			}
			return true, nil
		},
		OnError: func(string, error) { // the copy reports it
			mu.Lock()
			defer mu.Unlock()
			incomplete = true
		}}
	err = walk.Run(ctx, source)
	for ino, names := range met {
		l.arriving[ino].stays = incomplete || names > l.arriving[ino].names
	}
	return err
}
