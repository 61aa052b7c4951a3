package rebalance

import (
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/migrate"
)

const (
	// MaxExports run at once. They wait together for their clients, and share the trims of the journal.
	MaxExports = 64
	// maxEntries limits what they have below them, which must all be cached.
	maxEntries = 20_000
	// moveIntervals limits a whole move. The planner waits as long.
	moveIntervals = 60
)

// exports are the moves of one plan, and the returns.
type exports struct {
	running int
	entries uint64
	queued  []queuedExport
}

type queuedExport struct {
	migrate.Move
	entries uint64
	done    func(errno.Code)
}

func (d *Driver) options() migrate.Options {
	return migrate.Options{Balancing: true, Deadline: d.Env.Now + moveIntervals*d.intervalNs}
}

// Export starts a move as soon as the running ones leave room for it.
func (d *Driver) Export(mv migrate.Move, done func(errno.Code)) {
	mv.Options = d.options()
	d.exports.queued = append(d.exports.queued, queuedExport{mv, entriesBelow(d.Cache.Inode(mv.Ino)), done})
	d.startExports()
}

func (d *Driver) startExports() {
	x := &d.exports
	for len(x.queued) > 0 && x.running < MaxExports && (x.running == 0 || x.entries+x.queued[0].entries <= maxEntries) {
		next := x.queued[0]
		x.queued = x.queued[1:]
		x.running++
		x.entries += next.entries
		d.Migrator.Start(next.Move, func(e errno.Code) {
			x.running--
			x.entries -= next.entries
			d.startExports()
			next.done(e)
		})
	}
}
