package ranksim

import (
	"fmt"

	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// Loads that leave the balancer a choice: nothing is pinned.

// bring has a directory of rank 0 handed over as the balancer does it, and waits until it is there.
func (w *World) bring(admin *client, dir wire.Ino, to wire.Rank) error {
	w.ranks[0].give(mds.Event{Kind: mds.FromPeer, Rank: 0, Instance: w.ranks[0].inst, Msg: &wire.MoveDir{Ino: dir, To: to, Why: "to begin with"}})
	for range 1000 {
		if _, err := admin.do(&wire.Request{Op: wire.OpGetattr, Ino: dir}); err != nil {
			return err
		}
		if admin.at[dir] == to {
			return nil
		}
	}
	return fmt.Errorf("ranksim: %v never comes to rank %d", dir, to)
}

// placeSkewed makes a tree on rank 0 of directories with ever fewer clients: of sixteen, six are in the first, three in
// the second, two in the third, and so on. Each two directories are in one.
func (w *World) placeSkewed(admin *client, l Load) (ws []*worker, err error) {
	clients := l.Clients * len(w.ranks)
	names := []string{"t"}
	for i := 0; len(ws) < clients; i++ {
		if i%2 == 0 {
			names = []string{"t", fmt.Sprintf("p%d", i/2)}
		}
		path := append(names[:2:2], fmt.Sprintf("d%d", i))
		for range max(1, clients*3/8/(i+1)) {
			if len(ws) == clients {
				break
			}
			c := w.client()
			dir, err := w.walk(admin, c, path)
			if err != nil {
				return nil, err
			}
			ws = append(ws, &worker{c: c, dir: dir, id: len(ws)})
		}
	}
	return ws, nil
}

func (w *World) placeJob(admin *client, l Load) (ws []*worker, err error) {
	for id := range l.Clients * len(w.ranks) {
		c := w.client()
		dir, err := w.walk(admin, c, []string{"job", fmt.Sprint(id)})
		if err != nil {
			return nil, err
		}
		ws = append(ws, &worker{c: c, dir: dir, id: id})
	}
	return ws, nil
}

// walk lets c find a directory by its path, which admin makes where it is missing.
func (w *World) walk(admin, c *client, path []string) (wire.Ino, error) {
	at := wire.Ino(wire.RootIno)
	for _, name := range path {
		var rep *wire.Reply
		admin.ask(&wire.Request{Op: wire.OpMkdir, Ino: at, Name: name, Mode: 0o755}, func(r *wire.Reply) { rep = r })
		if err := w.until(20e9, "a directory", func() bool { return rep != nil }); err != nil {
			return 0, err
		}
		found, err := c.do(&wire.Request{Op: wire.OpLookup, Ino: at, Name: name})
		if err != nil {
			return 0, err
		}
		at = found.Target.Ino
	}
	return at, nil
}
