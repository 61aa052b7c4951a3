// Package retire empties a rank that the file system no longer needs. Subtrees return to the ranks
// of their dentries. Then the files in the links directories follow their first dentries; their
// remote dentries keep the old rank, and the index corrects them. The rank serves clients meanwhile.
package retire

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/migrate"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

const (
	retryNs       = 1e9
	dirsAtOnce    = 4
	filesAtOnce   = 64
	filesPerRead  = 256
	budgetedTries = 5 // later ones may exceed the freeze budget

	// LingerNs is how long the rank stays after a reply to an update. A client that missed the reply
	// repeats the request, and rank 0 would apply it again.
	LingerNs = 1e9
)

// Evacuator exports everything while the rank is retiring.
type Evacuator struct {
	*subtree.Locator
	migrator migrate.Starter
	next     timer.Timer
	tries    map[wire.Ino]int
	moving   map[wire.Ino]bool
	pages    [wire.SystemShards]page
}

// New returns an idle Evacuator.
func New(l *subtree.Locator, m migrate.Starter) *Evacuator {
	return &Evacuator{Locator: l, migrator: m, tries: map[wire.Ino]int{}, moving: map[wire.Ino]bool{}}
}

// Needed reports whether the rank is active and retiring. If not, earlier failures are forgotten.
func (v *Evacuator) Needed() bool {
	needed := v.Env.Retiring() && v.Env.Active()
	if !needed && v.next.At() != 0 {
		v.Env.Timers.Stop(&v.next)
		clear(v.tries)
	}
	return needed
}

// Run starts the exports that are due.
func (v *Evacuator) Run() {
	if v.Env.Now < v.next.At() {
		return
	}
	v.Env.Timers.Set(&v.next, v.Env.Now+retryNs)
	roots := v.Subtrees.Roots()
	for _, row := range roots {
		if row.Is(record.Imported) && !v.Subtrees.Apart(row) && v.claim(row.Ino, dirsAtOnce) {
			v.export(row.Ino, row.Path, row.Rank)
		}
	}
	if len(roots) > 0 {
		return // files can still get new links here
	}
	for i := range wire.SystemShards {
		if in := v.Cache.Inode(wire.LinksDir(v.Env.Rank, i)); in != nil {
			v.exportFiles(v.Cache.DirOf(in))
			v.readFiles(in.Dir(), &v.pages[i])
		}
	}
}

// page is the position in a links directory, which may be far larger than the cache.
type page struct {
	from    string
	reading bool
}

// readFiles reads more of a links directory if its cached files are too few to keep the exports busy.
func (v *Evacuator) readFiles(links *cache.Dir, p *page) {
	if p.reading || links.Complete() || len(v.moving) >= filesAtOnce || links.Header.Entries <= uint64(links.Len()) {
		return
	}
	p.reading = true
	v.Cache.FetchPage(links, p.from, filesPerRead, func(next string) {
		*p = (page{from: next})
		if v.Env.Retiring() && len(v.Subtrees.Roots()) == 0 {
			v.exportFiles(links)
		}
	})
}

// claim reports whether an export of ino may start, and counts it.
func (v *Evacuator) claim(ino wire.Ino, limit int) bool {
	if len(v.moving) >= limit || v.moving[ino] || v.Subtrees.Export(ino) != nil {
		return false
	}
	v.moving[ino] = true
	return true
}

func (v *Evacuator) exportFiles(links *cache.Dir) {
	var claimed []wire.Ino
	for dn := range links.Ascend {
		v.Env.Work(1)
		if len(v.moving) >= filesAtOnce {
			break
		}
		if dn.Kind() == record.Primary && dn.Type() != record.ModeDir && v.claim(dn.Ino(), filesAtOnce) {
			claimed = append(claimed, dn.Ino())
		}
	}
	for _, ino := range claimed {
		found := func(p subtree.Place) {
			if p.Inode != nil || !v.Env.InService(p.Rank) {
				p.Rank = 0
			}
			v.export(ino, "file "+ino.String(), p.Rank)
		}
		v.Open(ino, func(in *cache.Inode) {
			if in == nil || len(in.Rec.Backs) == 0 {
				found(subtree.Place{})
			} else {
				v.Locate(in.Rec.Backs[0].Dir, found)
			}
		})
	}
}

func (v *Evacuator) export(ino wire.Ino, path string, to wire.Rank) {
	if !v.Env.Retiring() {
		delete(v.moving, ino)
		return
	}
	tries := v.tries[ino]
	v.tries[ino]++
	mv := migrate.Move{Ino: ino, To: to, Why: fmt.Sprintf("rank %d is to stop", v.Env.Rank)}
	mv.Patient = tries >= budgetedTries
	v.migrator.Start(mv, func(e errno.Code) {
		delete(v.moving, ino)
		if e == errno.OK {
			delete(v.tries, ino)
			v.Env.Timers.Set(&v.next, v.Env.Now)
		} else if tries%60 == budgetedTries { // once a minute
			v.Env.Warnf("%s, and %s does not go to rank %d yet: %s", mv.Why, path, to, migrate.Explain(e))
		}
	})
}

// Unlinked counts the inodes in the stray and links directories, and one for each of those that seems
// empty but is unread. With fetch, it reads such a directory if all before it are empty.
func (v *Evacuator) Unlinked(fetch bool) (n int) {
	for i := range wire.SystemShards {
		for _, ino := range []wire.Ino{wire.StrayDir(v.Env.Rank, i), wire.LinksDir(v.Env.Rank, i)} {
			switch in := v.Cache.Inode(ino); {
			case in == nil:
				n++
			case v.Cache.DirOf(in).Complete():
				n += in.Dir().Len()
			case in.Dir().Header.Entries > filesPerRead:
				n += int(in.Dir().Header.Entries)
			default:
				if n++; fetch && n == 1 {
					v.Cache.Fetch(in.Dir())
				}
			}
		}
	}
	return n
}

// Done reports whether the rank owns nothing, and its clients have had time to get their replies.
func (v *Evacuator) Done(clients []*sessions.Session) bool {
	mayRepeat := func(s *sessions.Session) bool {
		return s.Alive() && s.Done.Len() > 0 && (s.Queued() > 0 || v.Env.Now < s.LastReply()+LingerNs)
	}
	return v.Subtrees.Len()+v.Subtrees.NumExports() == 0 && v.Unlinked(true) == 0 && !slices.ContainsFunc(clients, mayRepeat)
}
