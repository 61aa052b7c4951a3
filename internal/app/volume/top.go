package volume

import (
	"fmt"
	"math"
	"syscall"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/base/ownrecords"
	"github.com/capstan-fs/capstan/wire"
)

// top returns /volumes. Every operation goes through here, because a user who owned that directory could
// swap the volumes of others.
func (t *tree) top() (client.Entry, error) {
	top, err := t.lookup(wire.RootIno, volumesDir)
	if err != nil {
		return client.Entry{}, err
	}
	f, err := t.Permissions(t.caller(), top.Ino)
	if err != nil {
		return client.Entry{}, err
	}
	return top, ownrecords.Check(volumesDir, f, syscall.S_IFDIR)
}

// inTop looks up an entry of /volumes.
func (t *tree) inTop(name string) (client.Entry, error) {
	top, err := t.top()
	if err != nil {
		return client.Entry{}, err
	}
	return t.lookup(top.Ino, name)
}

// makeTop returns /volumes, which it creates if there is none.
func (t *tree) makeTop() (wire.Ino, error) {
	const distributed = "ceph.dir.pin.distributed"
	if _, err := t.mkdir(wire.RootIno, volumesDir, 0o755); err != nil {
		return 0, err
	}
	top, err := t.top()
	if err != nil {
		return 0, err
	}
	if top.Attr.Size == 0 { // later on, placement is the administrator's choice
		if err := t.Setxattr(t.caller(), top.Ino, distributed, []byte("1"), 0); err != nil {
			return 0, fmt.Errorf("spread /%s over the ranks: %w", volumesDir, err)
		}
	}
	return top.Ino, nil
}

// listTop returns /volumes with its entries, or nothing if there is none.
func (t *tree) listTop() (wire.Ino, []client.DirEntry, error) {
	top, err := t.top()
	if missing(err) {
		return 0, nil, nil
	}
	if err != nil {
		return 0, nil, err
	}
	entries, _, err := t.readDir(top.Ino, 0, math.MaxInt)
	return top.Ino, entries, err
}
