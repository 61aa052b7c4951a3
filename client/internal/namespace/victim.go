package namespace

import (
	"cmp"

	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/wire"
)

// declareVictim tells Admit which file an unlink or rename deletes. Only for a stopped program is that
// worth a lookup, and the request is then made conditional on its result. With ask, the rank is asked.
func (n *Namespace) declareVictim(o *op.Op, dir, newDir *inode.Inode, r *wire.Request, ask bool) error {
	if r.Op == wire.OpRmdir || r.RenameFlags&(wire.RenameNoReplace|wire.RenameExchange) != 0 {
		return nil
	}
	if r.Op == wire.OpRename && r.Expect != nil && r.Expect.NewName != nil && *r.Expect.NewName == 0 {
		o.Sparing()
		return nil
	}
	o.Removing(wire.Time{})
	if !o.Stopped() {
		return nil
	}
	r.Expect = new(*cmp.Or(r.Expect, &wire.Expect{})) // the caller may use its own again
	name, expected := r.Name, &r.Expect.Name
	if r.Op == wire.OpRename {
		dir = newDir
		name, expected = r.NewName, &r.Expect.NewName
	}
	victim, err := n.Requests.Resolve(o, dir, name, ask)
	if err != nil {
		return err
	}
	var found wire.Ino
	if victim != nil {
		defer victim.Unref()
		found = victim.Ino
	}
	switch *expected = cmp.Or(*expected, &found); {
	case **expected != found: // the request is meant for another file, of unknown age
	case victim == nil || victim.IsDir():
		o.Sparing()
	default:
		o.Removing(victim.Attr.Btime)
	}
	return nil
}
