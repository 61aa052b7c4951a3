package walk

import (
	"context"
	"fmt"
	"slices"
	"syscall"

	"github.com/capstan-fs/capstan/internal/base/checkstate"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

const pageKeys = 2048 // of one read of a directory

// A dentry with inline data has over 4 KiB, and all readers hold a page at once. So the first page of an
// object is short, and the others get as many keys as fill pageBytes.
const (
	firstPageKeys = 256
	pageBytes     = 512 << 10
)

func keysAfter(pairs []wire.KV) uint32 {
	bytes := 1
	for _, kv := range pairs {
		bytes += len(kv.Key) + len(kv.Val)
	}
	return uint32(min(max(len(pairs)*pageBytes/bytes, 1), pageKeys))
}

// metaPool reads the objects of the metadata pool.
type metaPool struct {
	o  Objects
	id uint32
}

// do runs a vector. It returns no results if the object does not exist.
func (p metaPool) do(ctx context.Context, name string, ops ...wire.ObjOp) ([]wire.ObjResult, error) {
	obj := wire.ObjectID{Pool: p.id, Name: name}
	e, res, err := p.o.Do(ctx, obj, ops)
	switch {
	case err != nil:
		return nil, fmt.Errorf("read %v: %w", obj, err)
	case syscall.Errno(e) == syscall.ENOENT:
		return nil, nil
	case e != 0:
		return nil, fmt.Errorf("read %v: %w", obj, syscall.Errno(e))
	case len(res) != len(ops):
		return nil, fmt.Errorf("read %v: %d answers to %d steps", obj, len(res), len(ops))
	}
	return res, nil
}

// page is a part of an object's omap.
type page struct {
	first  bool
	xattrs []wire.KV // with the first
	pairs  []wire.KV
	gone   bool // the object was removed after the first
}

// pages reads an object page by page. The pages show different moments, as the objects do: the
// journal's records are newer than what moved between them. A damaged key has an empty value.
func (p metaPool) pages(ctx context.Context, name string, fn func(page) error) error {
	return p.savePages(ctx, name, nil, fn)
}

// savePages is pages that also saves the object, unless state is nil.
func (p metaPool) savePages(ctx context.Context, name string, state *checkstate.State, fn func(page) error) error {
	var saved *checkstate.Copy
	if state != nil {
		saved = state.Copy(name)
	}
	for from, keys := "", uint32(firstPageKeys); ; {
		ops := []wire.ObjOp{{Kind: wire.ObjOmapRange, From: from, Max: keys, Excl: true}}
		got := page{first: from == ""}
		if got.first {
			ops = append(ops, wire.ObjOp{Kind: wire.ObjGetXattrs})
		}
		if saved != nil {
			ops = append(ops, wire.ObjOp{Kind: wire.ObjStat})
		}
		res, err := p.do(ctx, name, ops...)
		if err != nil || res == nil && got.first {
			return err
		}
		if res == nil {
			return fn(page{gone: true})
		}
		got.pairs = res[0].Pairs
		if got.first {
			got.xattrs = res[1].Pairs
		}
		n := len(got.pairs)
		last := !res[0].More || n == 0 || got.pairs[n-1].Key == from
		if saved != nil {
			if err := saved.Add(checkstate.Page{First: got.first, Xattrs: got.xattrs, Pairs: got.pairs}, res[len(res)-1].Version, last); err != nil {
				return fmt.Errorf("save %s: %w", name, err)
			}
		}
		if err := fn(got); err != nil || last {
			return err
		}
		from, keys = got.pairs[n-1].Key, keysAfter(got.pairs)
	}
}

// get returns the pairs of those keys that exist.
func (p metaPool) get(ctx context.Context, name string, keys ...string) (pairs []wire.KV, err error) {
	for len(keys) > 0 {
		res, err := p.do(ctx, name, wire.ObjOp{Kind: wire.ObjOmapGet, Keys: keys})
		if res == nil {
			return pairs, err
		}
		got := res[0].Pairs
		pairs = append(pairs, got...)
		if !res[0].More || len(got) == 0 {
			break
		}
		keys = keys[max(0, slices.Index(keys, got[len(got)-1].Key))+1:]
	}
	return pairs, nil
}

// indexEntry returns where the index says that an inode is.
func (p metaPool) indexEntry(ctx context.Context, ino wire.Ino) (at mds.IndexRecord, ok bool, err error) {
	pairs, err := p.get(ctx, mds.IndexObjectName(ino), mds.IndexKey(ino))
	if len(pairs) == 0 {
		return at, false, err
	}
	at, err = mds.DecodeIndex(pairs[0].Val)
	return at, err == nil, err
}
