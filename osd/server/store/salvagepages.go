package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
)

// bbolt cannot pass over a bad page, so a salvage reads the pages itself.

const (
	boltBranchPage = 1
	boltLeafPage   = 2
	boltMetaPage   = 4
	// boltElementBytes is the size of a page's element, and of the header of a bucket.
	boltElementBytes = 16
	maxBoltDepth     = 32
)

// pageReader reads the newest tree of a bbolt file.
type pageReader struct {
	file *os.File
	head boltHead
	size uint64 // of the file, which may be cut

	from       []byte // leaves that end before it are passed over
	layoutOnly bool   // a page need not begin as its parent says
}

// element is a pair of a leaf, or the first key and the page of a branch's child.
type element struct {
	key, value []byte
	child      uint64
}

// recordSink takes the records of a bucket in order. Their checksums are not verified yet.
type recordSink interface {
	record(key, value []byte) error
	isSound(key, value []byte) bool
	// gap says that something is unreadable before the next record.
	gap()
}

var errPage = errors.New("it is corrupt")

func newPageReader(f *os.File) (*pageReader, error) {
	head, err := readBoltHead(f)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", metaName, err)
	}
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	return &pageReader{file: f, head: head, size: uint64(info.Size())}, nil
}

// read includes the overflow pages.
func (r *pageReader) read(id uint64) ([]byte, error) {
	pageBytes := uint64(r.head.PageSize)
	pages := min(r.head.Pages, r.size/pageBytes)
	if id < 2 || id >= pages {
		return nil, errPage
	}
	page := make([]byte, pageBytes)
	if _, err := r.file.ReadAt(page, int64(id*pageBytes)); err != nil {
		return nil, err
	}
	overflow := uint64(binary.NativeEndian.Uint32(page[12:]))
	if binary.NativeEndian.Uint64(page) != id || overflow >= pages-id || overflow*pageBytes > MaxObjectBytes {
		return nil, errPage
	}
	page = append(page, make([]byte, overflow*pageBytes)...)
	_, err := r.file.ReadAt(page[pageBytes:], int64((id+1)*pageBytes))
	return page, err
}

// elementsOf decodes a page. An element that points outside of it has no key. bbolt packs the keys right
// behind the elements, which shows a wrong count.
func elementsOf(page []byte) (all []element, leaf bool, _ error) {
	if len(page) < boltPageHeader {
		return nil, false, errPage
	}
	kind := binary.NativeEndian.Uint16(page[8:])
	count := uint64(binary.NativeEndian.Uint16(page[10:]))
	size, first := uint64(len(page)), boltPageHeader+count*boltElementBytes
	leaf = kind == boltLeafPage
	if !leaf && kind != boltBranchPage || first > size || count == 0 && len(bytes.Trim(page[boltPageHeader:], "\x00")) > 0 {
		return nil, false, errPage
	}
	for at := uint64(boltPageHeader); at < first; at += boltElementBytes {
		field := func(n uint64) uint64 { return uint64(binary.NativeEndian.Uint32(page[at+4*n:])) }
		start, keyBytes, valueBytes := at+field(0), field(1), uint64(0)
		if leaf {
			start, keyBytes, valueBytes = at+field(1), field(2), field(3)
		}
		if len(all) == 0 && start != first {
			return nil, false, errPage
		}
		e := element{child: binary.NativeEndian.Uint64(page[at+8:])}
		if start+keyBytes+valueBytes <= size {
			e.key = page[start:][:keyBytes]
			e.value = page[start+keyBytes:][:valueBytes]
		}
		all = append(all, e)
	}
	return all, leaf, nil
}

// roots returns the header of each bucket. Without them nothing says which PGs the store has had.
func (r *pageReader) roots() (map[byte][]byte, error) {
	found := rootSink{}
	if err := r.walkPage(r.head.Root, nil, 0, found); err != nil {
		return nil, err
	}
	for _, bucket := range buckets {
		if found[bucket] == nil && bucket != bktSummary {
			return nil, fmt.Errorf("%w: the root page of %s is unreadable", ErrCorrupt, metaName)
		}
	}
	return found, nil
}

type rootSink map[byte][]byte

func (rootSink) gap() {}

func (rootSink) isSound(_, _ []byte) bool { return true }

func (s rootSink) record(key, value []byte) error {
	if len(key) == 1 && len(value) >= boltElementBytes {
		s[key[0]] = value
	}
	return nil
}

// walk passes on the records of the bucket with that header.
func (r *pageReader) walk(header []byte, sink recordSink) error {
	if header == nil {
		return nil
	}
	if id := binary.NativeEndian.Uint64(header); id != 0 {
		return r.walkPage(id, nil, 0, sink)
	}
	return r.visit(header[boltElementBytes:], nil, 0, sink) // a small bucket has its page inline
}

func (r *pageReader) walkPage(id uint64, firstKey []byte, depth int, sink recordSink) error {
	page, err := r.read(id)
	if isEnvironmental(err) {
		return err
	}
	if err != nil || depth > maxBoltDepth {
		sink.gap()
		return nil
	}
	return r.visit(page, firstKey, depth, sink)
}

// visit leaves out a leaf that begins with another sound record than its parent says. A lost write may
// have left the page of another range there, whose records are outdated.
func (r *pageReader) visit(page, firstKey []byte, depth int, sink recordSink) error {
	elements, leaf, err := elementsOf(page)
	comparesKeys := depth > 0 && !r.layoutOnly
	if err != nil || comparesKeys && len(elements) == 0 {
		sink.gap()
		return nil
	}
	if comparesKeys && !bytes.Equal(elements[0].key, firstKey) {
		sink.gap()
		if leaf && sink.isSound(elements[0].key, elements[0].value) {
			return nil
		}
	}
	for i, e := range elements {
		if leaf {
			err = sink.record(e.key, e.value)
		} else if r.from == nil || i+1 == len(elements) || bytes.Compare(elements[i+1].key, r.from) > 0 {
			err = r.walkPage(e.child, e.key, depth+1, sink)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
