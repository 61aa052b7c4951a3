package readreplica

import (
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

func TestStoreDropsWhatMayHaveBeenWithdrawn(t *testing.T) {
	const dir, file = 10, 11
	id := wire.PageID{Dir: dir}
	for name, c := range map[string]struct {
		notice     *wire.PageNotice
		page       *wire.Page
		names, ino bool
	}{
		"another inode":      {notice: &wire.PageNotice{Prev: 1, Seq: 2, Withdrawn: 99}, names: true, ino: true},
		"the file":           {notice: &wire.PageNotice{Prev: 1, Seq: 2, Withdrawn: file}, names: true},
		"the directory":      {notice: &wire.PageNotice{Prev: 1, Seq: 2, Withdrawn: dir}},
		"notice after a gap": {notice: &wire.PageNotice{Prev: 2, Seq: 3, Withdrawn: 99}},
		"page after a gap":   {page: &wire.Page{ID: wire.PageID{Dir: 99}, Seq: 2}},
		"no notice yet":      {},
	} {
		s := newStore()
		s.add(0, &wire.Page{ID: id, Seq: 1, Entries: []wire.DirEntry{{Name: "f", Ino: file, Stat: &wire.InodeStat{}}}}, 1)
		if c.notice != nil {
			s.apply(0, c.notice)
		}
		if c.page != nil {
			s.add(0, c.page, 1)
		}
		src, p := s.find(0, id, 2)
		if names, ino := p != nil, p != nil && src.inodes[file] != nil; names != c.names || ino != c.ino {
			t.Errorf("%s: has the names: %v; the inode: %v", name, names, ino)
		}
	}
}
