package delegate

import (
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// readAheadNames is how many messages of a backlog are looked at together.
const readAheadNames = 256

// readAhead reads the names that the next requests of a backlog will need. Asynchronous requests
// run in order, so in a directory that is not cached each would otherwise wait for its own read.
func (s *Service) readAhead(b *backlog) {
	c := s.Requests.Cache
	if b.ahead > readAheadNames/2 || b.reads > 0 || c.Crowded() {
		return
	}
	var dirs []wire.Ino
	names := map[wire.Ino][]string{}
	add := func(dir wire.Ino, name string) {
		if request.CheckName(name) != 0 {
			return
		}
		if names[dir] = append(names[dir], name); len(names[dir]) == 1 {
			dirs = append(dirs, dir)
		}
	}
	for end := min(len(b.held), b.ahead+readAheadNames); b.ahead < end; b.ahead++ {
		if m := b.held[b.ahead].request; m != nil && (m.Op.ChangesEntries() || m.Op == wire.OpLookup && m.Flags&wire.ReqAsync != 0) {
			add(m.Ino, m.Name)
			add(m.NewDir, m.NewName)
		}
	}
	for _, ino := range dirs {
		dir := c.Inode(ino)
		if !holds(b.session, dir) && !holdsRead(b.session, dir) {
			continue
		}
		if wait := s.Requests.Frags.Load(c.DirOf(dir), names[ino]); wait != nil {
			b.reads++
			stuck := func() bool {
				return slices.ContainsFunc(names[ino], func(name string) bool { return s.Requests.Frags.FailsOn(dir.Dir(), name) })
			}
			wait(s.Requests.Env.Damage.OrWhen(stuck, func() { b.reads-- }))
		}
	}
}
