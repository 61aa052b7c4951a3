package walk

import (
	"bytes"
	"context"
	"encoding/binary"

	"github.com/capstan-fs/capstan/fsck/internal/extsort"
	"github.com/capstan-fs/capstan/internal/base/checkstate"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// resumable is an Objects that brings the state of an interrupted check. Only a check of the whole file
// system asks for the state. A repair never does.
type resumable interface {
	CheckState() *checkstate.State // may be nil
}

const listedSortBytes = 1 << 20

// listedObjects has the directory and index objects that a listing has named. It takes an object from
// the state if the listing names the version that was saved, and otherwise reads the object and saves it.
// Either way the object is as it was at or after the listing, so the journals need only be followed
// from before this listing, and not from the start of the interrupted run.
//
// A sorter brings each listed object behind its saved copy. Its order also spreads the reads over the
// OSDs, whereas a listing names the objects of one PG at a time.
type listedObjects struct {
	meta   metaPool
	state  *checkstate.State // may be nil
	sorter *extsort.Sorter   // by number: kind (1), version (16), and then listedMark or a place (8)
	count  int
	reused int
}

const (
	identityBytes = 1 + 16
	listedMark    = 0xff // sorts behind the first byte of every place
)

func newListedObjects(meta metaPool, state *checkstate.State, space *extsort.Space) *listedObjects {
	return &listedObjects{meta: meta, state: state, sorter: extsort.New(listedSortBytes, space)}
}

func (l *listedObjects) put(object string, version wire.Version, rest ...byte) error {
	kind, number, _ := mds.MetaObject(object)
	b := binary.BigEndian.AppendUint64([]byte{byte(kind)}, version.Interval)
	return l.sorter.Add(number, append(binary.BigEndian.AppendUint64(b, version.N), rest...))
}

// add takes a directory or index object. No saved copy has the zero version, which older OSDs list.
func (l *listedObjects) add(ob wire.PGObject) error {
	if ob.Damage != wire.Undamaged {
		ob.Version = wire.Version{} // damage does not change the version
	}
	l.count++
	return l.put(ob.Name, ob.Version, listedMark)
}

// pageReader passes all pages of one object to fn, in any order.
type pageReader func(fn func(page) error) error

// each calls visit for several objects at a time. It can be called once.
func (l *listedObjects) each(ctx context.Context, visit func(ctx context.Context, object string, pages pageReader) error) error {
	if l.state != nil {
		err := l.state.Objects(func(object string, version wire.Version, at checkstate.Place) error {
			if err := ctx.Err(); err != nil {
				return err
			}
			return l.put(object, version, binary.BigEndian.AppendUint64(nil, uint64(at))...)
		})
		if err != nil {
			return err
		}
	}
	return inParallel(ctx, l.join, func(ctx context.Context, number uint64, value string) error {
		object := mds.DirObjectName(wire.Ino(number))
		if mds.MetaObjectKind(value[0]) == mds.MetaIndex {
			object = mds.IndexObjectOf(number)
		}
		if value[identityBytes] == listedMark {
			return visit(ctx, object, func(fn func(page) error) error { return l.meta.savePages(ctx, object, l.state, fn) })
		}
		at := checkstate.Place(binary.BigEndian.Uint64([]byte(value[identityBytes:])))
		return visit(ctx, object, func(fn func(page) error) error {
			return l.state.Pages(at, func(p checkstate.Page) error { return fn(page{first: p.First, xattrs: p.Xattrs, pairs: p.Pairs}) })
		})
	})
}

// join yields one record for each listed object: that of its saved copy, or else its own.
func (l *listedObjects) join(yield func(number uint64, value []byte) error) error {
	var savedNumber uint64
	var saved []byte
	return l.sorter.Drain(func(number uint64, value []byte) error {
		switch {
		case value[identityBytes] != listedMark:
			savedNumber, saved = number, append(saved[:0], value...)
			return nil
		case number == savedNumber && bytes.HasPrefix(saved, value[:identityBytes]):
			l.reused++
			return yield(number, saved)
		}
		return yield(number, value)
	})
}

func (l *listedObjects) close() error { return l.sorter.Close() }
