package recovery

import (
	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
)

// reserveSpace has the OSDs set room aside for all stranded data, if a rewrite depends on it. The grants under
// which that data was accepted have ended with the eviction, so other hosts may have filled the cluster. Without
// room it marks those rewrites. The result gives the room back.
func (r *reclaim) reserveSpace(o *op.Op, steps []step, all rewrites) (release func()) {
	dependent := r.rewritesWithData(steps, all)
	if len(dependent) == 0 {
		return func() {}
	}
	data := map[*inode.Inode]extent.List{}
	for in, f := range r.files {
		data[in] = f.data
	}
	release, err := r.Data.Reserve(o, data)
	if err == nil {
		return release
	}
	r.Env.Log.Warn().Err(err).Msg("evicted: no room for the buffered writes, so rewritten files keep their old versions")
	for _, removal := range dependent {
		w := all[removal]
		w.lacksSpace = true
		all[removal] = w
	}
	return func() {}
}

// rewritesWithData returns the removals whose new version may need stranded data. It leaves out the replacement by
// a finished file, which is repeated only when that file is stored.
func (r *reclaim) rewritesWithData(steps []step, all rewrites) (removals []*strandedChange) {
	var lastWrite author.Order
	for _, s := range steps {
		if s.file != nil && len(s.file.data) > 0 {
			lastWrite = s.at
		}
	}
	for removal, w := range all {
		_, at := removal.call.Author()
		f := r.files[r.Inodes.Get(w.file)]
		if !w.whole && (at < lastWrite || f != nil && len(f.data) > 0) {
			removals = append(removals, removal)
		}
	}
	return removals
}
