package snapsync

import (
	"cmp"
	"context"
	"errors"

	"github.com/capstan-fs/capstan/internal/base/nofollow"
	"github.com/capstan-fs/capstan/wire"
)

// holds reports whether inner is outer or lies below it. It compares inodes, since further mounts give a
// directory many paths. A mount of a subdirectory hides its ancestors, so then it must search, if asked to.
func (c Copier) holds(ctx context.Context, outer, inner *liveDir, search bool) (bool, error) {
	ours, outerErr := outer.cluster()
	theirs, innerErr := inner.cluster()
	if err := cmp.Or(outerErr, innerErr); err != nil || ours != theirs {
		return false, err
	}
	var top uint64
	for dir := range ancestors(inner.node) {
		if top = dir.Ino; top == outer.Ino {
			return true, nil
		}
	}
	if wire.Ino(top) == wire.RootIno || !search {
		return false, nil
	}
	errFound := errors.New("found")
	searching, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	walk := nofollow.Walk{Jobs: c.Jobs, DirsOnly: true,
		Visit: func(f *nofollow.Found) (bool, error) {
			if f.Ino == top {
				stop(errFound)
			}
			return true, nil
		},
		OnError: func(string, error) {}} // a copy cannot enter such a directory either
	err := walk.Run(searching, outer.node)
	if errors.Is(context.Cause(searching), errFound) {
		return true, nil
	}
	return false, err
}
