package mds

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// partialRecords are the dentries whose newest replayed record leaves out a large list.
type partialRecords map[*dentry]*record.History

// note takes a record that is about to replace that of dn. d is nil for a whole one.
func (p partialRecords) note(dn *dentry, rec *record.Dentry, d *record.Delta) error {
	if d == nil {
		delete(p, dn)
		return nil
	}
	if rec.Inode == nil {
		return fmt.Errorf("%v: edits without an inode", dn)
	}
	h := p[dn]
	if h == nil {
		h = &record.History{}
		p[dn] = h
		if dn.kind == record.Primary && dn.ino == rec.Ino {
			h.Base(&dn.in.rec, dn.version)
		}
	}
	h.Add(&rec.Inode.Inode, rec.Version, d)
	return nil
}

// baseReads is how many records completeRecords reads at a time.
const baseReads = 32

// completeRecords rebuilds the lists that the journal left out, then calls done. Where the journal
// has no whole record, the dirfrag object has one.
func (r *Rank) completeRecords(done func()) {
	p := r.replay.partial
	maps.DeleteFunc(p, func(dn *dentry, _ *record.History) bool { return dn.dead || dn.in == nil })
	todo := slices.SortedFunc(maps.Keys(p), func(a, b *dentry) int { return cmp.Compare(a.ino, b.ino) })
	reading := 0
	var next func()
	next = func() {
		for ; len(todo) > 0 && reading < baseReads; todo = todo[1:] {
			dn := todo[0]
			if p[dn].HasBase() {
				r.completeRecord(dn)
				continue
			}
			reading++
			r.readBase(dn, func() {
				reading--
				r.completeRecord(dn)
				next()
			})
		}
		if reading == 0 {
			done()
		}
	}
	next()
}

func (r *Rank) readBase(dn *dentry, done func()) {
	key, got := dn.name+record.KeySuffix, map[string][]byte{}
	objio.ReadKeys(r.store, r.dirObject(dn.dir.in.ino()), []string{key}, got, func(e uint32) {
		rec, err := decodeBase(e, got[key], dn.ino)
		switch {
		case err == nil:
			r.replay.partial[dn].Base(&rec.Inode.Inode, rec.Version)
		case r.cfg.FlushOnly: // a repair must get past damage; it rebuilds the back-pointers
			r.logf(LogError, "%v keeps only the xattrs and back-pointers that the journal has: %v", dn, err)
		default:
			r.damaged(fmt.Errorf("mds: read the record of %v that the journal edits: %w", dn, err))
			return
		}
		done()
	})
}

func decodeBase(e uint32, val []byte, ino wire.Ino) (rec record.Dentry, err error) {
	if e != 0 {
		return rec, fmt.Errorf("errno %d", e)
	}
	if val == nil {
		return rec, errors.New("it is missing")
	}
	if rec, err = record.DecodeDentry(val); err == nil && (rec.Inode == nil || rec.Ino != ino) {
		err = fmt.Errorf("it does not hold inode %v", ino)
	}
	return rec, err
}

func (r *Rank) completeRecord(dn *dentry) {
	r.replay.partial[dn].Restore(&dn.in.rec)
	delete(r.replay.partial, dn)
	r.account(dn.in)
	r.noteRule(dn.in)
}
