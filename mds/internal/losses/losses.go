// Package losses names in the cluster's events the files that have lost changes, or may have. A mount
// lists its own losses, but that list ends with the mount.
package losses

import (
	"fmt"
	"strconv"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/wire"
)

// Events of one minute. The rank's log has the rest.
const (
	MaxPerMount = 300
	maxInAll    = 1000
	periodNs    = 60e9
)

// Reporter makes the events of one rank.
type Reporter struct {
	Env *env.Env
	// Path calls done with the path of an inode, whose ancestors it may have to read.
	Path func(in *cache.Inode, done func(path string))
	// Emit adds an event.
	Emit func(mount, text string)

	reported uint64
	// The events of certain losses have their own limit, which possible ones cannot use up.
	certain, possible budget
}

type budget struct {
	until  int64
	total  int
	counts map[string]int // by mount
}

// admit reports whether there is room for an event. It says once for each mount that there is none.
func (r *Reporter) admit(b *budget, mount string) bool {
	if r.Env.Now >= b.until {
		*b = budget{until: r.Env.Now + periodNs, counts: map[string]int{}}
	}
	switch n := b.counts[mount]; {
	case n >= MaxPerMount:
		return false
	case n == MaxPerMount-1 || b.total >= maxInAll:
		b.counts[mount] = MaxPerMount
		r.Emit(mount, fmt.Sprintf("further files are named only in the log of rank %d", r.Env.Rank))
		return false
	}
	b.counts[mount]++
	b.total++
	return true
}

// Count returns how many losses mounts have reported.
func (r *Reporter) Count() uint64 { return r.reported }

// Reported takes the losses of a renewal.
func (r *Reporter) Reported(mount string, list []wire.Loss) {
	r.reported += uint64(len(list))
	for _, l := range list[:min(len(list), wire.MaxLosses)] {
		text := fmt.Sprintf("lost: %.20s of %.4096q: %.200s", l.What, l.Path, l.Cause)
		r.Env.Warnf("mount %s: %s", mount, text)
		if r.admit(&r.certain, mount) {
			r.Emit(mount, text)
		}
	}
}

// Abandoned names a file or directory whose last changes a lost mount may not have stored.
func (r *Reporter) Abandoned(mount string, in *cache.Inode) {
	if in.IsStray() {
		return
	}
	const format = "was changing %s: what it had not synced is missing, unless it returns with it"
	isEvent := r.admit(&r.possible, mount)
	r.Path(in, func(path string) {
		text := fmt.Sprintf(format, strconv.Quote(path))
		r.Env.Infof("mount %s %s", mount, text)
		if isEvent {
			r.Emit(mount, text)
		}
	})
}
