package snapview

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/objio"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/internal/base/userxattr"
	"github.com/capstan-fs/capstan/objecter"
	"github.com/capstan-fs/capstan/wire"
)

// Vxattr returns a virtual xattr.
func (v *View) Vxattr(o *op.Op, ino wire.Ino, name string) ([]byte, error) {
	if IsSnapDir(ino) {
		return v.snapDirVxattr(o, Live(ino), name)
	}
	n, err := v.node(o, ino)
	if err != nil {
		return nil, err
	}
	switch other, compares := strings.CutPrefix(name, wire.SnapChangedXattr); {
	case compares:
		return v.changed(o, n, other)
	case name == wire.SnapIDXattr:
		return fmt.Append(nil, n.snap.id), nil
	case name == wire.SnapInoXattr:
		return fmt.Append(nil, uint64(n.stat().Ino)), nil
	case name == userxattr.SnapVersion && !n.isDir():
		return fmt.Append(nil, n.stat().Attr.Change, moveMarks(n.stat())), nil
	case name == wire.SnapTimeXattr:
		return fmt.Appendf(nil, "%d.%09d", n.snap.created.Sec, n.snap.created.Nsec), nil
	case name == wire.SnapKeptXattr && n.up == nil:
		m, err := v.Ask(o, wire.OpSnapList, wire.SnapRequest{Dir: n.snap.root, ID: n.snap.id, Usage: true})
		if err != nil {
			return nil, err
		}
		return fmt.Append(nil, m.KeptBytes), nil
	case name == wire.SnapProtectedXattr && n.up == nil:
		m, err := v.Ask(o, wire.OpSnapList, wire.SnapRequest{Dir: n.snap.root, ID: n.snap.id})
		if err == nil && len(m.Snapshots) > 0 && m.Snapshots[0].Taker().Protected {
			return []byte("1"), nil
		}
		return []byte("0"), err
	case strings.HasPrefix(name, wire.QuotaReportXattr):
		return v.ownerLimits(o, n, name)
	case setting(n, name) != "":
		return []byte(setting(n, name)), nil
	case n.isDir():
		d, err := v.dirOf(o, n)
		if err != nil {
			return nil, err
		}
		if name == "ceph.dir.rchange" && d.RChange != 0 {
			return fmt.Appendf(nil, "%d.%d", uint64(n.stat().Ino), d.RChange), nil
		}
		values := map[string]uint64{"ceph.dir.entries": d.Entries, "ceph.dir.rbytes": d.RBytes, "ceph.dir.rfiles": d.RFiles}
		if value, known := values[name]; known {
			return fmt.Append(nil, value), nil
		}
	}
	return nil, syscall.ENODATA
}

func (v *View) snapDirVxattr(o *op.Op, dir wire.Ino, name string) ([]byte, error) {
	if after, isDetails := strings.CutPrefix(name, wire.SnapDetailsXattr); isDetails {
		return v.details(o, dir, after)
	}
	if after, isSchedules := strings.CutPrefix(name, wire.SnapSchedulesXattr); isSchedules {
		return v.schedules(o, dir, after)
	}
	m, err := v.Ask(o, wire.OpSnapList, wire.SnapRequest{Dir: dir, Other: wire.SnapLatest})
	if err != nil || name != wire.SnapScheduleXattr || m.Schedule == nil {
		return nil, cmp.Or(err, error(syscall.ENODATA))
	}
	return json.Marshal(m.Schedule)
}

// schedules encodes as much of a page of wire.SnapSchedules as fits an xattr.
func (v *View) schedules(o *op.Op, dir wire.Ino, afterIno string) ([]byte, error) {
	after, err := strconv.ParseUint(afterIno, 10, 64)
	if err != nil {
		return nil, syscall.EINVAL
	}
	m, err := v.Ask(o, wire.OpSnapList, wire.SnapRequest{Dir: dir, Other: wire.SnapID(after), Schedules: true})
	if err != nil || m.Schedules == nil { // an older rank
		return nil, cmp.Or(err, error(syscall.ENODATA))
	}
	for page := *m.Schedules; ; page.Next = page.List[len(page.List)-1].Schedule.Root {
		value, err := wire.Append(nil, &page)
		if err != nil || len(value) <= wire.MaxXattrValue || len(page.List) == 1 {
			return value, err
		}
		page.List = page.List[:len(page.List)/2]
	}
}

// details describes as many of the snapshots after an id as fit an xattr. Only the directory's owner sees
// where their clones are.
func (v *View) details(o *op.Op, dir wire.Ino, afterID string) ([]byte, error) {
	after, err := strconv.ParseUint(afterID, 10, 64)
	if err != nil {
		return nil, syscall.EINVAL
	}
	m, err := v.Ask(o, wire.OpSnapList, wire.SnapRequest{Dir: dir, Other: wire.SnapID(after), Details: true})
	if err != nil {
		return nil, err
	}
	list, isOwner := []wire.SnapSummary{}, v.CheckOwner(o, dir) == nil
	for _, row := range m.Snapshots {
		if row.Details != nil && !isOwner {
			row.Details.Clones = nil
		}
		list = append(list, wire.SnapSummary{ID: row.ID, Terms: row.Terms, Details: row.Details})
	}
	for {
		text, err := json.Marshal(list)
		if err != nil || len(text) <= wire.MaxXattrValue || len(list) == 1 {
			return text, err
		}
		list = list[:len(list)/2]
	}
}

// changed says what may differ in another snapshot of the same root, in items that end with NUL. It fails
// with E2BIG if they do not fit an xattr.
func (v *View) changed(o *op.Op, n *node, otherID string) (list []byte, _ error) {
	other, err := strconv.ParseUint(otherID, 10, 64)
	if err != nil || other == 0 {
		return nil, syscall.EINVAL
	}
	add := func(item string) error {
		if list = append(append(list, item...), 0); len(list) > wire.MaxXattrValue {
			return syscall.E2BIG
		}
		return nil
	}
	if n.isDir() {
		err = v.changedNames(o, n, wire.SnapID(other), add)
	} else {
		err = v.changedRanges(o, n, wire.SnapID(other), add)
	}
	return list, cmp.Or(v.check(o, n.snap), err)
}

// changedNames includes the directories below which something has changed. A name may come twice.
func (v *View) changedNames(o *op.Op, n *node, other wire.SnapID, add func(string) error) error {
	d, err := v.dirOf(o, n)
	if err != nil {
		return err
	}
	var unshared []*dirfrag
	collect := func(d *dirfrag, m *wire.SnapReply) (err error) {
		for _, f := range d.frags {
			if slices.Contains(m.Unshared, f.ino) {
				unshared = append(unshared, f.all()...)
			}
		}
		for i := 0; i < len(m.Entries) && err == nil; i++ {
			err = add(m.Entries[i].Name)
		}
		return err
	}
	if err := v.readAll(o, n.snap, d.all(), wire.SnapRequest{Part: wire.SnapChanged, Other: other}, collect); err != nil {
		return err
	}
	return v.readAll(o, n.snap, unshared, wire.SnapRequest{}, collect)
}

// moveMarks counts the empty origins by which the rank shows that a file has been moved to another pool.
// Each move changes their number.
func moveMarks(st *wire.InodeStat) (n int) {
	for _, o := range st.Origins {
		if o.Snap == 0 {
			n++
		}
	}
	return n
}

// changedRanges gives "OFFSET END" for each run of changed objects. Data that is not in the file's own
// objects is described as "inline HASH", "origin SIZE" or "pool ID", which is the same in both snapshots
// unless it has changed.
func (v *View) changedRanges(o *op.Op, n *node, other wire.SnapID, add func(string) error) (err error) {
	st := n.stat()
	if n.guessed() { // it differs from every version that can be read
		return add("inline unreadable")
	}
	if len(st.InlineData) > 0 {
		return add(fmt.Sprintf("inline %x", sha256.Sum256(st.InlineData)))
	}
	for i := 0; i < len(st.Origins) && err == nil; i++ {
		err = add(fmt.Sprint("origin ", st.Origins[i].Size))
	}
	if err == nil && moveMarks(st) > 0 {
		err = add(fmt.Sprint("pool ", st.FileLayout().Pool))
	}
	layout, osds, run := st.FileLayout(), v.OSDs, extent.Range{}
	opt := objecter.Options{Barrier: v.Sessions.Barrier(), Ticket: st.Ticket, Snap: n.snap.id, Other: other}
	endRun := func() {
		if run.End > 0 && err == nil {
			err = add(fmt.Sprint(run.Off, run.End))
		}
	}
	for from, to := layout.Objects(0, st.Attr.Size); from < to && err == nil; {
		obj := wire.DataObject(layout.Pool, st.Ino, from)
		var batch *objio.Batch
		if batch, err = objio.Await(o, n.id, 1, func(b *objio.Batch, _ int) {
			osds.Submit(obj, wire.ListObjects(from, to, wire.MaxListed), opt, func(r objecter.Result, err error) { b.Slot(0, obj)(r.Errno, r.Ops, err) })
		}); err != nil {
			break
		}
		var l wire.ObjListing
		l, err = wire.DecodeListing(batch.Results[0], from, to)
		for _, changed := range l.Objects {
			r := extent.Between(layout.FileOffset(changed.Index, 0), min(layout.FileEnd(changed.Index, uint64(layout.ObjectSize)), st.Attr.Size))
			if r.Off > run.End {
				endRun()
				run = r
			}
			run.End = max(run.End, r.End)
		}
		from = l.Next
	}
	endRun()
	return err
}
