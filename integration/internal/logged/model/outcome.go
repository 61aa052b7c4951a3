package model

import (
	"path"
	"slices"
)

// Reporter says who has listed the losses. Each can name less than the one before.
type Reporter int

const (
	// Mount is `capstan lost`, on a mount that has survived or has a successor.
	Mount Reporter = iota
	// Rank is the events about a mount without a successor. They "name the files that it was writing,
	// and the directories in which it may have made, removed or truncated files without waiting for the
	// rank" (guarantees.md).
	Rank
	// NewRank is the same after a failover: "If the rank has failed too, its successor can name only
	// the files" (guarantees.md). A request that only the mount and the rank knew of is then lost without
	// a trace. That is a change of a name, or the truncation of a file that the mount was not writing.
	NewRank
)

// Outcome is what is left once the fault is over and the mount has stored all that it can.
type Outcome struct {
	Files    map[string][]byte // every file, as another host reads it
	Listed   []string          // the paths that are named as lost
	Reporter Reporter

	// Returned is set if the mount may have been evicted and come back. It may then have withheld
	// a deletion, truncation or replacement. That is listed, but fails no sync of the mount.
	Returned bool
}

// lists reports whether the loss of a change is named, under any name that its file has had.
func (o Outcome) lists(c *change) bool {
	if slices.ContainsFunc(c.file.names, func(name string) bool { return slices.Contains(o.Listed, name) }) {
		return true
	}
	if o.Reporter == NewRank {
		return c.Op != Write
	}
	return o.Reporter == Rank && c.Op != Write && slices.Contains(o.Listed, path.Dir(c.Path))
}

// mayWithhold reports whether a sync of the mount can succeed without the change.
func (o Outcome) mayWithhold(c *change) bool { return o.Returned && c.destroys && o.lists(c) }
