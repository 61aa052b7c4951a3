package mds

import (
	"fmt"
	"path"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/losses"
	"github.com/capstan-fs/capstan/mds/internal/record"
)

// ClientEvent is an entry for the monitors' log about one mount.
type ClientEvent struct{ Mount, Text string }

func (r *Rank) initLosses() {
	r.losses = &losses.Reporter{Env: &r.env, Path: r.readPath, Emit: func(mount, text string) {
		r.eff.ClientEvents = append(r.eff.ClientEvents, ClientEvent{mount, text})
	}}
}

// readPath first reads the ancestors that a replay has left unknown. A linked file goes by its first name.
func (r *Rank) readPath(in *cache.Inode, done func(path string)) {
	ino := in.Ino()
	if in.Primary() == nil || in.IsDir() {
		done(r.replicas.Ancestors.Path(in))
		return
	}
	link := record.Backpointer{Dir: in.Parent().Ino(), Name: in.Primary().Name()}
	if in.InLinksDir() && len(in.Rec.Backs) > 0 {
		link = in.Rec.Backs[0]
	}
	top := link.Dir
	for dir := r.cache.Inode(top); dir != nil && !dir.IsSystem(); dir = dir.Parent() {
		top = dir.Ino()
	}
	r.locator.Open(top, func(*cache.Inode) {
		if dir := r.cache.Inode(link.Dir); dir != nil {
			done(path.Join(r.replicas.Ancestors.Path(dir), link.Name))
		} else {
			done(fmt.Sprintf("?/%s (%v)", link.Name, ino))
		}
	})
}
