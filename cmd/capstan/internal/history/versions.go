package history

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

// lookups is how many snapshots are searched at a time.
const lookups = 16

// Version is a state of a path.
type Version struct {
	Path      string    `json:"path"`     // in the newest snapshot that has it
	Snapshot  string    `json:"snapshot"` // its name
	ID        uint64    `json:"id"`
	Taken     time.Time `json:"taken"`
	FirstSeen time.Time `json:"first_seen"` // when the oldest such snapshot was taken
	Snapshots int       `json:"snapshots"`  // how many have it
	Directory bool      `json:"directory"`
	Modified  time.Time `json:"modified"`
	Bytes     uint64    `json:"bytes"` // of a directory, with all below it
	Files     uint64    `json:"files"`
	Current   bool      `json:"current"` // the live tree has it too

	state state
}

// state tells versions apart. Only a change can set the change time, so it also shows one that has kept the
// size and the modification time.
type state struct {
	mode         uint32
	size         int64
	mtime, ctime unix.Timespec
	below        string
}

// stateOf takes a text that is different for each snapshot.
func stateOf(n *node, unique string) state {
	if n.Kind() != unix.S_IFDIR {
		return state{mode: n.Mode, size: n.Size, mtime: n.Mtim, ctime: n.Ctim}
	}
	if token := changeToken(n); token != "" {
		return state{below: token}
	}
	return state{below: unique}
}

// Versions lists the distinct states of a path in the snapshots of its ancestors, oldest first. It passes over
// the snapshots in which the caller may not reach it.
func Versions(ctx context.Context, path string) ([]Version, error) {
	p, err := locate(path)
	if err != nil {
		return nil, err
	}
	defer p.close()
	all, err := p.search(ctx, p.dirs)
	if err != nil {
		return nil, err
	}
	live, err := p.openLive()
	if err != nil {
		return nil, err
	}
	defer live.Close()
	list, index := []Version{}, map[state]int{}
	for _, v := range all {
		i, seen := index[v.state]
		if !seen {
			index[v.state] = len(list)
			list = append(list, v)
			continue
		}
		v.FirstSeen, v.Snapshots = list[i].FirstSeen, list[i].Snapshots+1
		list[i] = v
	}
	if live != nil {
		if i, same := index[stateOf(live, "live")]; same {
			list[i].Current = true
		}
	}
	return list, nil
}

// Inherited lists a directory in each snapshot of the directories above it, oldest first.
func Inherited(ctx context.Context, dir string) ([]Version, error) {
	p, err := locate(dir)
	if err != nil {
		return nil, err
	}
	defer p.close()
	return p.search(ctx, p.dirs[1:])
}

func (p *place) search(ctx context.Context, dirs []ancestor) ([]Version, error) {
	snapshots, err := p.snapshots(dirs)
	if err != nil {
		return nil, err
	}
	found := make([]Version, len(snapshots))
	group, running := errgroup.WithContext(ctx)
	group.SetLimit(lookups)
	for i := 0; i < len(snapshots) && running.Err() == nil; i++ {
		group.Go(func() error {
			n, err := snapshots[i].open(0)
			if n != nil {
				found[i] = describe(snapshots[i], n)
				n.Close()
			}
			if errors.Is(err, unix.EACCES) {
				return nil
			}
			return err
		})
	}
	err = errors.Join(group.Wait(), ctx.Err())
	return slices.DeleteFunc(found, func(v Version) bool { return v.Snapshots == 0 }), err
}

func describe(s snapshot, n *node) Version {
	const lastYear = 253402300799 // JSON cannot hold every time that a file can have
	v := Version{Path: s.path(), Snapshot: s.name, ID: s.id, Taken: s.taken, FirstSeen: s.taken, Snapshots: 1,
		Directory: n.Kind() == unix.S_IFDIR, Bytes: uint64(n.Size), Files: 1, state: stateOf(n, s.path()),
		Modified: time.Unix(min(max(n.Mtim.Sec, 0), lastYear), n.Mtim.Nsec).UTC()}
	if v.Directory {
		v.Bytes, v.Files = statistic(n, "ceph.dir.rbytes"), statistic(n, "ceph.dir.rfiles")
	}
	return v
}

// statistic is 0 for a directory that the caller may not read.
func statistic(dir *node, name string) uint64 {
	text, _, _ := dir.GetXattr(name)
	n, _ := strconv.ParseUint(text, 10, 64)
	return n
}
