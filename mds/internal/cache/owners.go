package cache

import (
	"fmt"

	"github.com/capstan-fs/capstan/internal/base/owners"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/record"
)

// largeTable is the size in bytes from which a change of a header's table of owners neither copies
// nor journals the whole table.
const largeTable = 64

// ownerChanges are the recent changes of such a table.
type ownerChanges struct {
	unmerged    owners.Sum   // missing from Header.Owners
	unjournaled owners.Table // since the last journal entry
	wholeIn     journal.Pos  // the start, plus 1, of the segment that has the whole table; 0: none
}

// Counts reports whether d counts the owners of its entries.
func (d *Dir) Counts() bool { return d.Header.OwnerMode.Counts() }

// Stored returns the header with its whole table of owners, which the field Header may lack.
func (d *Dir) Stored() *record.Header {
	if x := d.owners; x != nil && len(x.unmerged) > 0 {
		d.Header.Owners, x.unmerged = d.Header.Owners.Plus(x.unmerged.Table()), owners.Sum{}
	}
	return &d.Header
}

// Outward returns the statistics that the parent is to count.
func (d *Dir) Outward() record.Rstat {
	if !d.Header.OwnerMode.Private() {
		return d.Stored().Rstat
	}
	n := d.Header.Rstat
	n.Owners = ""
	return n
}

// UsageOf returns one row of the table.
func (d *Dir) UsageOf(key owners.Key) owners.Usage {
	u := d.Header.Owners.Get(key)
	if x := d.owners; x != nil {
		u.Bytes, u.Files = u.Bytes+x.unmerged[key].Bytes, u.Files+x.unmerged[key].Files
	}
	return u
}

// Replace changes the statistics of d alone, also if it is a fragment.
func (d *Dir) Replace(old, current record.Rstat) {
	change := current.Owners.Minus(old.Owners)
	old.Owners, current.Owners = "", ""
	d.Header.Sub(old)
	d.Header.Add(current)
	d.addOwners(change)
	if d.owners != nil && d.owners.wholeIn != 0 {
		d.owners.unjournaled = d.owners.unjournaled.Plus(change)
	}
}

func (d *Dir) addOwners(change owners.Table) {
	switch {
	case change == "":
	case d.owners == nil && len(d.Header.Owners) < largeTable:
		d.Header.Owners = d.Header.Owners.Plus(change)
	default:
		x := d.ownerChanges()
		x.unmerged.Add(change)
		if len(x.unmerged) > 8+len(d.Header.Owners)/64 {
			d.Stored()
		}
	}
}

func (d *Dir) ownerChanges() *ownerChanges {
	if d.owners == nil {
		d.owners = &ownerChanges{unmerged: owners.Sum{}}
	}
	return d.owners
}

// journaledHeader returns the header for the next entry. Replay may begin at any segment, or with the
// header of any flush, so the first entry after either has the whole table.
func (d *Dir) journaledHeader(segment journal.Pos) *record.Header {
	if d.owners == nil && len(d.Header.Owners) < largeTable {
		return &d.Header
	}
	x, h := d.ownerChanges(), d.Header
	h.Owners, h.OwnersDelta, x.unjournaled = x.unjournaled, true, ""
	if x.wholeIn != segment+1 {
		x.wholeIn = segment + 1
		return d.Stored()
	}
	return &h
}

// flushedHeader encodes the header for a flush.
func (d *Dir) flushedHeader() []byte {
	d.setHeader(*d.Stored())
	return d.Header.Append(nil)
}

func (d *Dir) setHeader(h record.Header) {
	d.Header, d.owners = h, nil
	d.accountOwners()
}

func (d *Dir) accountOwners() {
	if d.Header.Owners != "" {
		d.in.cache.account(d.in)
	}
}

func (d *Dir) replayHeader(h record.Header) error {
	switch change := h.Owners; {
	case !h.OwnersDelta:
		d.setHeader(h)
	case !d.hasHeader:
		return fmt.Errorf("%v: a change of its owners' usage precedes the table", d.in)
	default:
		h.Owners, h.OwnersDelta = d.Header.Owners, false
		d.Header = h
		d.addOwners(change)
	}
	d.hasHeader = true
	return nil
}

// Share returns what the dentry adds to the table of a dirfrag that counts owners.
func (dn *Dentry) Share() owners.Table {
	if dn.kind == record.Primary && !dn.in.IsDir() {
		return dn.in.Rec.Share()
	}
	return dn.statistics().Owners
}

// Counted returns the dentry's share of its directory's statistics.
func (dn *Dentry) Counted() record.Rstat {
	n := dn.statistics()
	n.Owners = ""
	if dn.dir.Counts() || dn.IsFrag() {
		n.Owners = dn.Share()
	}
	return n
}

// Version rises with every journaled change of the dentry, or of the inode in it.
func (dn *Dentry) Version() uint64 { return dn.version }
