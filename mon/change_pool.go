package mon

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/crush"
	"github.com/capstan-fs/capstan/wire"
)

// PoolRemove forgets a pool and its PGs for ever. The OSDs, those that are away when they come back,
// delete what they have of it (../osd/delete.go); for that no number of a pool is given twice.
type PoolRemove struct {
	_msgpack struct{} `msgpack:",as_array"`
	Name     string
	ID       uint32
}

func (c *PoolRemove) String() string { return fmt.Sprintf("remove pool %q", c.Name) }

func (c *PoolRemove) apply(e *edit) error {
	if e.old.OSD.Pools[c.ID].Name != c.Name {
		return refuse(ENOENT, "no pool %q", c.Name)
	}
	if use := e.old.FS.UseOf(c.ID); use != "" {
		return refuse(EPERM, "pool %q has the %s of the file system", c.Name, use)
	}
	m := e.osdMap()
	delete(m.Pools, c.ID)
	for num := range e.old.OSD.Pools[c.ID].PGNum {
		m.RemovePG(wire.PGID{Pool: c.ID, Num: num})
	}
	m.Crush.Exceptions = slices.DeleteFunc(slices.Clone(m.Crush.Exceptions), func(ex crush.Exception) bool { return excepted(ex).Pool == c.ID })
	if e.old.policy().autoDomain(c.ID) {
		e.setAutoDomain(c.ID, false)
	}
	m.LastGone = max(m.LastGone, c.ID)
	return nil
}

// poolRemove is `pool rm NAME`.
func (l *Leader) poolRemove(a []string) (Change, error) {
	p, ok := poolNamed(l.state.OSD, a[0])
	if !ok {
		return nil, refuse(ENOENT, "no pool %q", a[0])
	}
	return &PoolRemove{Name: p.Name, ID: p.ID}, nil
}
