package raftstore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"os"
)

// bbolt maps its file and trusts the pages. A bad one can make it loop, skip keys, or panic in a
// goroutine of its own. So the pages are checked with plain reads before it sees them.

const (
	boltMagic = 0xED0CDAED
	// headerBytes is the size of a page's header, of each of its elements, and of a bucket's header.
	headerBytes = 16
	branchPage  = 1
	leafPage    = 2
	bucketFlag  = 1
)

var (
	native    = binary.NativeEndian
	errLayout = errors.New("its elements are corrupt")
)

// tree is the structure of a bbolt file without nested buckets.
type tree struct {
	heads int                 // intact meta pages
	keys  map[string][]string // by bucket, in order; "" has the buckets

	file                   *os.File
	pageBytes, pages, root uint64
	seen                   map[uint64]bool
}

func readTree(path string) (_ *tree, err error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	t := &tree{file: f, keys: map[string][]string{}, seen: map[uint64]bool{}}
	switch err := t.readHeads(); {
	case err != nil:
		return nil, err
	case t.heads == 0:
		return nil, errors.New("it is not a database, or both its meta pages are corrupt")
	case uint64(info.Size()) < t.pages*t.pageBytes:
		return nil, fmt.Errorf("it is truncated: %d bytes, its meta page says %d", info.Size(), t.pages*t.pageBytes)
	}
	return t, t.walk("", t.root)
}

// readHeads takes the newer meta page. The second lies at the page size of the host that made the file.
func (t *tree) readHeads() error {
	newest := uint64(0)
	for at := uint64(0); at <= 64<<10 && t.heads < 2; at = max(2*at, 4<<10) {
		m := make([]byte, 64)
		if _, err := t.file.ReadAt(m, int64(at)+headerBytes); err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		h := fnv.New64a()
		h.Write(m[:56])
		pageBytes := uint64(native.Uint32(m[8:]))
		if native.Uint32(m) != boltMagic || native.Uint64(m[56:]) != h.Sum64() || at != 0 && at != pageBytes {
			continue
		}
		t.heads++
		if commit := native.Uint64(m[48:]); commit >= newest {
			newest = commit
			t.pageBytes = pageBytes
			t.root = native.Uint64(m[16:])
			t.pages = native.Uint64(m[40:])
		}
	}
	return nil
}

// readPage includes the overflow pages.
func (t *tree) readPage(id uint64) (page []byte, _ error) {
	for at, last := id, id; at <= last; at++ {
		if at < 2 || last >= t.pages || t.seen[at] {
			return nil, errors.New("it is out of bounds, or in use twice")
		}
		t.seen[at] = true
		part := make([]byte, t.pageBytes)
		if _, err := t.file.ReadAt(part, int64(at*t.pageBytes)); err != nil {
			return nil, err
		}
		page = append(page, part...)
		last = id + uint64(native.Uint32(page[12:]))
	}
	if native.Uint64(page) != id {
		return nil, errors.New("its header is corrupt")
	}
	return page, nil
}

func (t *tree) walk(bucket string, id uint64) error {
	page, err := t.readPage(id)
	if err == nil {
		err = t.visit(bucket, page)
	}
	if err != nil {
		return fmt.Errorf("page %d: %w", id, err)
	}
	return nil
}

// visit relies on bbolt packing keys and values right behind the elements. That shows a wrong count.
func (t *tree) visit(bucket string, page []byte) error {
	kind, count, size := native.Uint16(page[8:]), uint64(native.Uint16(page[10:])), uint64(len(page))
	next := headerBytes * (1 + count)
	if kind != leafPage && kind != branchPage || next > size ||
		count == 0 && (kind != leafPage || len(bytes.Trim(page[headerBytes:], "\x00")) > 0) {
		return errLayout
	}
	for i := range count {
		at := headerBytes * (1 + i)
		field := func(n uint64) uint64 { return uint64(native.Uint32(page[at+4*n:])) }
		start, keyBytes, valueBytes := at+field(0), field(1), uint64(0)
		if kind == leafPage {
			start, keyBytes, valueBytes = at+field(1), field(2), field(3)
		}
		if start != next || keyBytes == 0 || start+keyBytes+valueBytes > size {
			return errLayout
		}
		next += keyBytes + valueBytes
		key := string(page[start:][:keyBytes])
		var err error
		if kind == leafPage {
			err = t.visitPair(bucket, key, page[start+keyBytes:next], field(0)&bucketFlag != 0)
		} else {
			err = t.visitChild(bucket, key, native.Uint64(page[at+8:]))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (t *tree) visitChild(bucket, firstKey string, id uint64) error {
	before := len(t.keys[bucket])
	if err := t.walk(bucket, id); err != nil {
		return err
	}
	if keys := t.keys[bucket]; len(keys) == before || keys[before] != firstKey {
		return errLayout
	}
	return nil
}

func (t *tree) visitPair(bucket, key string, value []byte, isBucket bool) error {
	keys := t.keys[bucket]
	if len(keys) > 0 && keys[len(keys)-1] >= key || isBucket != (bucket == "") {
		return errLayout
	}
	t.keys[bucket] = append(keys, key)
	switch {
	case !isBucket:
		return nil
	case len(value) == headerBytes:
		return t.walk(key, native.Uint64(value))
	case len(value) < 2*headerBytes || native.Uint64(value) != 0 || native.Uint64(value[headerBytes:]) != 0:
		return errLayout
	}
	return t.visit(key, value[headerBytes:]) // a small bucket has its page inline
}
