package client

import (
	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/internal/base/chain"
	"github.com/capstan-fs/capstan/wire"
)

// dirState is what the client knows of a directory's names.
type dirState struct {
	gen      uint64 // begins anew whenever Fs comes or goes: names of another gen are not covered by it
	own      uint64 // counts our own changes of names, so that a listing in progress notices
	names    map[string]*dentry
	covered  int             // len(names) after the last dropUncovered
	complete bool            // under Fs, every name is in names
	listing  []wire.DirEntry // the same with cookies, in their order; nil when not known
	told     toldNames       // what the kernel may trust of it
	keep     []string        // names to be kept under leases when Fs is given up
	parts    []part          // that other ranks have, and had
	shared   bool            // others have names of it, by the last word on its cap: its rank keeps none for us

	delegation delegation
	regain     regain
	prefetched uint64 // the gen in which its inline files were fetched
}

// dentry is one name; ino 0: it does not exist.
type dentry struct {
	ino   wire.Ino
	gen   uint64 // covered by Fs while dir.gen is the same
	lease int64  // boottime until which it is covered by a lease

	dir  *dirState
	name string
	list *dentryList
	chain.Links[dentry]
}

func (in *Inode) dirState() *dirState {
	if in.dir == nil {
		in.dir = &dirState{gen: 1, names: map[string]*dentry{}}
	}
	return in.dir
}

// sweep forgets a name that nothing covers.
func (d *dirState) sweep(name string, e *dentry) {
	if e.lease == 0 && e.gen != d.gen {
		d.forget(name)
	}
}

// unlease ends what a lease says of a name.
func (d *dirState) unlease(name string) {
	if e := d.names[name]; e != nil {
		e.lease = 0
		d.sweep(name, e)
	}
}

const maxNames = 200_000 // a longer listing is not cached

// learn notes what a reply said of a name, if something covers it.
func (c *Client) learn(cl *call, dir *Inode, name string, ino wire.Ino, l *wire.Lease) {
	if name == "" || name == "." || name == ".." { // the last two: by number (handle.go)
		return
	}
	d := dir.dirState()
	e := d.names[name]
	fs := dir.cap.issued&caps.FileShared != 0
	if in := c.inodes[ino]; in != nil && ino != 0 {
		in.parent, in.name = dir.ino, name // a hint, whether anything covers the name or not
	}
	if fs && cl.late(dir) {
		if fs = false; e != nil && e.gen == d.gen {
			return // heard under Fs, and so newer
		}
	}
	if l == nil && (!fs || ino == 0 && d.complete) { // a complete directory needs no negative entries
		d.forget(name)
		return
	}
	learned := dentry{ino: ino}
	if fs {
		learned.gen = d.gen
	}
	if l != nil {
		learned.lease = cl.sent // counted from when the request that earned it was sent (4.12)
	}
	if len(d.names) > 2*d.covered+64 {
		d.dropUncovered(c.now())
	}
	c.dentries.put(d, name, learned)
	c.dentries.trim()
}
