package repair

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/fsck/walk"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

const (
	maxPaths    = 100              // objects that one command looks up
	pathTimeout = 10 * time.Second // the metadata pool may be stuck
)

// FindPaths gives each of the first maxPaths objects the path of its file or directory, or a note
// that says why it has none. It reads the metadata pool, which client keys cannot: they get neither.
func FindPaths(ctx context.Context, e *connect.Env, list []health.Damage) {
	if len(list) == 0 || clientKey(e) != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, pathTimeout)
	defer cancel()
	list = list[:min(len(list), maxPaths)]
	if err := findPaths(ctx, e, list); err != nil {
		for i, d := range list {
			if d.Path+d.Note == "" {
				list[i].Note = "no path: " + err.Error()
			}
		}
	}
}

func findPaths(ctx context.Context, e *connect.Env, list []health.Damage) error {
	s, p, err := openStore(ctx, e)
	if err != nil {
		return err
	}
	defer s.close()
	byInode := map[wire.Ino][]*health.Damage{}
	for i := range list {
		d := &list[i]
		_, head := wire.ParseLayer(d.Object)
		ino, _, isData := mds.DataObjectParts(head)
		kind, dir, _ := mds.MetaObject(d.Object)
		switch inMeta := strings.HasPrefix(d.PG, fmt.Sprint(p.MetaPool, ".")); {
		case !inMeta && isData:
			byInode[ino] = append(byInode[ino], d)
		case inMeta && kind == mds.MetaDir && (wire.Ino(dir) == wire.RootIno || wire.Ino(dir) >= wire.FirstFreeIno):
			byInode[wire.Ino(dir)] = append(byInode[wire.Ino(dir)], d)
		default:
			d.Note = "it belongs to no single file"
		}
	}
	if len(byInode) == 0 {
		return nil
	}
	return walk.Paths(ctx, s, p, slices.Sorted(maps.Keys(byInode)), func(ino wire.Ino, path string, err error) {
		for _, d := range byInode[ino] {
			d.Path = path
			if errors.Is(err, walk.ErrNoName) {
				d.Note = "its file was removed, or has lost its name"
			} else if err != nil {
				d.Note = "no path: " + err.Error()
			}
		}
	})
}
