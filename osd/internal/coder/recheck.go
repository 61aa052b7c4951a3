package coder

import "slices"

// A primary does not store which blocks of shards are bad. The PG's list of damaged objects has the names
// of those that it could not rebuild, and the next primary has their shards read again.

// recheck is a listed object, until all its holders have answered one check.
type recheck struct {
	name  string
	pause backoff
}

// Recheck has the shards of an object read, if it has any.
func (c *Coder) Recheck(name string) {
	if c.refresh() && c.stateOf(name).blocks != nil && !c.Suspects(name) {
		c.rechecks = append(c.rechecks, &recheck{name: name})
	}
}

// Suspects reports whether an object has damaged shards, or waits for a recheck.
func (c *Coder) Suspects(name string) bool {
	return c.damageOf(name) != nil || slices.ContainsFunc(c.rechecks, func(r *recheck) bool { return r.name == name })
}

// Unrepaired lists the objects whose damaged shards a task has failed to rebuild.
func (c *Coder) Unrepaired() (names []string) {
	for _, d := range c.damage {
		if d.pause.span != 0 && (c.task == nil || c.task.name != d.name) {
			names = append(names, d.name)
		}
	}
	return names
}

func (c *Coder) dueRecheck() *recheck {
	if i := slices.IndexFunc(c.rechecks, func(r *recheck) bool { return c.env.Now >= r.pause.until }); i >= 0 {
		return c.rechecks[i]
	}
	return nil
}

func (c *Coder) endRecheck(name string) {
	c.rechecks = slices.DeleteFunc(c.rechecks, func(r *recheck) bool { return r.name == name })
}
