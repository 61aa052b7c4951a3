package mon

import (
	"fmt"
	"slices"
)

// DataPoolAdd lets layouts name a pool, and client keys use it.
type DataPoolAdd struct {
	_msgpack struct{} `msgpack:",as_array"`
	Name     string
}

func (c *DataPoolAdd) String() string { return fmt.Sprintf("add data pool %q", c.Name) }

func (c *DataPoolAdd) apply(e *edit) error {
	switch pool, ok := poolNamed(e.old.OSD, c.Name); {
	case !ok:
		return refuse(ENOENT, "no pool %q: `capstan pool create` makes one", c.Name)
	case pool.ID == e.old.FS.MetaPool:
		return refuse(EINVAL, "pool %q has the metadata of the file system", c.Name)
	case !e.old.FS.IsDataPool(pool.ID):
		e.fsMap().AddedPools = append(slices.Clone(e.old.FS.AddedPools), pool.ID)
	}
	return nil
}

func (*Leader) addDataPool(args []string) (Change, error) { return &DataPoolAdd{Name: args[0]}, nil }

// dataPoolRemove undoes that. Only the tool that asks can know that nothing names the pool.
type dataPoolRemove struct {
	_msgpack struct{} `msgpack:",as_array"`
	Name     string
}

func (c *dataPoolRemove) String() string { return fmt.Sprintf("remove data pool %q", c.Name) }

func (c *dataPoolRemove) apply(e *edit) error {
	switch pool, ok := poolNamed(e.old.OSD, c.Name); {
	case !ok:
		return refuse(ENOENT, "no pool %q", c.Name)
	case pool.ID == e.old.FS.MetaPool || pool.ID == e.old.FS.DataPool:
		return refuse(EINVAL, "the file system was made with the pool %q, and always needs it", c.Name)
	case e.old.FS.IsDataPool(pool.ID):
		i := slices.Index(e.old.FS.AddedPools, pool.ID)
		e.fsMap().AddedPools = slices.Concat(e.old.FS.AddedPools[:i], e.old.FS.AddedPools[i+1:])
	}
	return nil
}

func (*Leader) removeDataPool(args []string) (Change, error) {
	return &dataPoolRemove{Name: args[0]}, nil
}
