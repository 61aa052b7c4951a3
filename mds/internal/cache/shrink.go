package cache

import "maps"

// A Go map keeps its largest size, but the budget counts only the dentries that are cached. Without
// shrinking, each cached dirfrag would keep room for every entry that it has ever held.

// smallMap is the number of names that the first group of a map holds.
const smallMap = 8

// forgetName removes a name from the map of d.
func (c *Cache) forgetName(d *Dir, name string) {
	d.mostNames = max(d.mostNames, int32(len(d.names)))
	delete(d.names, name)
	if !d.oversized && d.mostNames > smallMap && len(d.names) <= int(d.mostNames)/2 {
		d.oversized, c.oversized = true, append(c.oversized, d)
	}
}

// shrinkDirs replaces the maps that have lost half of their names. It runs at the end of a step, when
// nobody iterates over one. The removals have paid for the copies.
func (c *Cache) shrinkDirs() {
	for _, d := range c.oversized {
		names := make(map[string]*Dentry, len(d.names))
		maps.Copy(names, d.names) // maps.Clone would keep the size
		d.names, d.mostNames, d.oversized = names, 0, false
	}
	c.oversized = nil
}
