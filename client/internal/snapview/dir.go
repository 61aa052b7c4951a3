package snapview

import (
	"cmp"
	"errors"
	"slices"
	"sort"
	"syscall"

	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// maxReads limits the requests that one call has in flight.
const maxReads = 32

// dirfrag is a directory of a snapshot, or one of its fragments.
type dirfrag struct {
	wire.SnapHeader // including all fragments; zero in a fragment that was on its directory's rank
	ino             wire.Ino
	ticket          *wire.FileTicket
	from            uint64     // its first cookie
	frags           []*dirfrag // by cookie
}

// all lists d and its fragments.
func (d *dirfrag) all() []*dirfrag {
	list := []*dirfrag{d}
	for _, f := range d.frags {
		list = append(list, f.all()...)
	}
	return list
}

// holders lists those that may have a name.
func (d *dirfrag) holders(cookie uint64) []*dirfrag {
	switch i := sort.Search(len(d.frags), func(i int) bool { return d.frags[i].from > cookie }); {
	case d.Moving:
		return d.all()
	case i == 0:
		return []*dirfrag{d}
	default:
		return d.frags[i-1].holders(cookie)
	}
}

// send spreads the reads over the ranks that the client uses anyway.
func (v *View) send(o *op.Op, snap *snapshot, d *dirfrag, r wire.SnapRequest) *request.Call {
	r.ID, r.Dir, r.Ticket = snap.id, d.ino, d.ticket
	all, cl := v.Sessions.All(), v.Requests.For(o, &wire.Request{Op: wire.OpSnapRead, Snap: &r})
	to := all[uint64(d.ino)%uint64(len(all))]
	if !to.IsOpen() {
		to = v.Sessions.With(0)
	}
	v.Requests.StartOn(cl, nil, to, 0)
	return cl
}

func (v *View) receive(o *op.Op, snap *snapshot, cl *request.Call) (*wire.SnapReply, error) {
	m, err := v.finish(o, cl)
	if errors.Is(err, syscall.EACCES) { // the tickets predate a new CA; ESTALE makes the kernel walk the path again
		v.leases.suspend()()
		v.mu.Lock()
		defer v.mu.Unlock()
		v.recent = entryCache{}
		return nil, syscall.ESTALE
	}
	return m, cmp.Or(v.check(o, snap), err)
}

func (v *View) readOne(o *op.Op, snap *snapshot, d *dirfrag, r wire.SnapRequest) (*wire.SnapReply, error) {
	return v.receive(o, snap, v.send(o, snap, d, r))
}

// readAll passes every page of several dirfrags to use.
func (v *View) readAll(o *op.Op, snap *snapshot, dirs []*dirfrag, r wire.SnapRequest, use func(*dirfrag, *wire.SnapReply) error) error {
	for batch := range slices.Chunk(dirs, maxReads) {
		var calls []*request.Call
		for _, d := range batch {
			calls = append(calls, v.send(o, snap, d, r))
		}
		for i, cl := range calls {
			for next := r; ; cl = v.send(o, snap, batch[i], next) {
				m, err := v.receive(o, snap, cl)
				if err == nil {
					err = use(batch[i], m)
				}
				if err != nil {
					return err
				}
				next.After = m.Next
				if !m.More {
					break
				}
			}
		}
	}
	return nil
}

func (v *View) dirOf(o *op.Op, n *node) (*dirfrag, error) {
	switch d := n.dir.Load(); {
	case d != nil:
		return d, nil
	case !n.isDir():
		return nil, syscall.ENOTDIR
	case n.entry.Load().Denied:
		return nil, syscall.EACCES
	}
	d := &dirfrag{ino: n.stat().Ino, ticket: n.stat().Ticket}
	if err := v.readFrags(o, n.snap, []*dirfrag{d}); err != nil {
		return nil, err
	}
	n.dir.Store(d)
	return d, nil
}

// readFrags reads headers and lists of fragments. A fragment that was on another rank has its own.
func (v *View) readFrags(o *op.Op, snap *snapshot, dirs []*dirfrag) error {
	var remote []*dirfrag
	err := v.readAll(o, snap, dirs, wire.SnapRequest{Part: wire.SnapFrags}, func(d *dirfrag, m *wire.SnapReply) error {
		d.SnapHeader = m.Header
		for _, e := range m.Entries {
			f := &dirfrag{ino: e.Stat.Ino, ticket: e.Stat.Ticket, from: e.From}
			d.frags = append(d.frags, f)
			if e.Remote {
				remote = append(remote, f)
			}
		}
		return nil
	})
	if err != nil || len(remote) == 0 {
		return err
	}
	err = v.readFrags(o, snap, remote)
	for _, d := range dirs {
		for _, f := range d.frags {
			d.Entries, d.Subdirs = d.Entries+f.Entries, d.Subdirs+f.Subdirs
			if f.Ctime != (wire.Time{}) {
				d.Mtime, d.Ctime = wire.MaxTime(d.Mtime, f.Mtime), wire.MaxTime(d.Ctime, f.Ctime)
			}
		}
	}
	return err
}

// child returns the node of a name, with one more reference.
func (v *View) child(o *op.Op, dir wire.Ino, name string) (*node, error) {
	if IsSnapDir(dir) {
		return v.root(o, dir, name)
	}
	up, err := v.node(o, dir)
	if err != nil {
		return nil, err
	}
	d, err := v.dirOf(o, up)
	e := v.cached(up, name)
	if err == nil && e == nil && wire.ValidName(name) {
		err = v.readAll(o, up.snap, d.holders(wire.NameCookie(name)), wire.SnapRequest{Part: wire.SnapNamed, Name: name},
			func(_ *dirfrag, m *wire.SnapReply) error {
				v.remember(up, m.Entries)
				if len(m.Entries) > 0 {
					e = &m.Entries[0]
				}
				return nil
			})
	}
	if err != nil || e == nil {
		return nil, cmp.Or(err, error(syscall.ENOENT))
	}
	return v.add(up.snap, up, place{parent: dir, name: name}, e), nil
}

// Listed is Lookup for a row of a listing, if that needs no request.
func (v *View) Listed(o *op.Op, h *Handle, name string) (inode.Entry, bool) {
	up := h.node.Load()
	if up == nil {
		return inode.Entry{}, false
	}
	e := v.cached(up, name)
	if e == nil || e.Stat.Attr.Sparse || e.Stat.Attr.Mode&syscall.S_IFMT == syscall.S_IFDIR {
		return inode.Entry{}, false
	}
	entry, err := v.show(o, v.add(up.snap, up, place{parent: up.id, name: name}, e))
	return entry, err == nil
}

// page is a part of a listing. Cookies number the rows from 3.
type page struct {
	rows []wire.DirEntry
	base uint64     // the cookie before its first row
	left []*dirfrag // to be read
	next string     // in the first of those
}

// Rows returns the next rows after a cookie, or none at the end.
func (v *View) Rows(o *op.Op, h *Handle, cookie uint64) (rows []wire.DirEntry, err error) {
	const dots = 2
	cookie = max(cookie, dots)
	if IsSnapDir(h.Inode.Ino) {
		m, err := v.Ask(o, wire.OpSnapList, wire.SnapRequest{Dir: Live(h.Inode.Ino), Other: wire.SnapID(cookie - dots)})
		for i := 0; err == nil && i < len(m.Snapshots); i++ {
			s := &m.Snapshots[i]
			rows = append(rows, wire.DirEntry{Name: s.Name, Ino: number(s.ID, s.Root), Mode: syscall.S_IFDIR, Cookie: uint64(s.ID) + dots})
		}
		return rows, err
	}
	n, err := v.attach(o, h)
	if err != nil {
		return nil, err
	}
	p := h.page.Load()
	if p == nil || cookie < p.base {
		d, err := v.dirOf(o, n)
		if err != nil {
			return nil, err
		}
		p = &page{base: dots, left: d.all()}
	}
	for end := p.base + uint64(len(p.rows)); cookie >= end && len(p.left) > 0; end += uint64(len(p.rows)) {
		m, err := v.readOne(o, n.snap, p.left[0], wire.SnapRequest{After: p.next})
		if err != nil {
			return nil, err
		}
		p = (&page{base: end, left: p.left, next: m.Next})
		if !m.More {
			p.left, p.next = p.left[1:], ""
		}
		for i, e := range m.Entries {
			p.rows = append(p.rows, wire.DirEntry{Name: e.Name, Ino: number(n.snap.id, e.Stat.Ino),
				Mode: e.Stat.Attr.Mode & syscall.S_IFMT, Cookie: end + uint64(i) + 1})
		}
		v.remember(n, m.Entries)
	}
	h.page.Store(p)
	return p.rows[min(cookie-p.base, uint64(len(p.rows))):], nil
}

// generationBytes is half of the memory of the entryCache.
const generationBytes = 16 << 20

// entryCache has the entries that were read last, in two generations.
type entryCache struct {
	young, old map[entryKey]*wire.SnapEntry
	bytes      int
}

type entryKey struct {
	snap wire.SnapID
	dir  wire.Ino
	name string
}

func (v *View) cached(dir *node, name string) *wire.SnapEntry {
	v.mu.Lock()
	defer v.mu.Unlock()
	key := entryKey{dir.snap.id, dir.stat().Ino, name}
	return cmp.Or(v.recent.young[key], v.recent.old[key])
}

func (v *View) remember(dir *node, entries []wire.SnapEntry) {
	v.mu.Lock()
	defer v.mu.Unlock()
	c := &v.recent
	for _, e := range entries { // each is copied, so that a node keeps no page alive
		if c.young == nil || c.bytes > generationBytes {
			*c = entryCache{young: map[entryKey]*wire.SnapEntry{}, old: c.young}
		}
		c.young[entryKey{dir.snap.id, dir.stat().Ino, e.Name}] = &e
		c.bytes += 512 + len(e.Name) + len(e.Stat.InlineData) + len(e.Stat.Target)
		for _, kv := range e.Stat.Xattrs {
			c.bytes += len(kv.Key) + len(kv.Val)
		}
	}
}
