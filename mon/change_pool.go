package mon

import (
	"fmt"
	"maps"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/crush"
	"github.com/capstan-fs/capstan/wire"
)

// PoolRemove forgets a pool and its PGs for ever. The OSDs, those that are away when they come back,
// delete what they have of it (../osd/removed.go); for that no number of a pool is given twice.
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
	maps.DeleteFunc(m.PGs, func(pg wire.PGID, _ clustermap.PGConfig) bool { return pg.Pool == c.ID })
	for _, ex := range e.old.OSD.Crush.Exceptions {
		if excepted(ex).Pool == c.ID {
			m.Crush = m.Crush.WithException(crush.Exception{X: ex.X, From: ex.From, To: ex.From})
		}
	}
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
