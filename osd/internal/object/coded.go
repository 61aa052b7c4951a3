package object

import (
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/capstan-fs/capstan/internal/base/layers"
	"github.com/capstan-fs/capstan/internal/base/lostdata"
	"github.com/capstan-fs/capstan/osd/internal/blockmap"
	"github.com/capstan-fs/capstan/wire"
)

// Why coded bytes cannot be read.
var (
	ErrShardsLost = errors.New("too few shards are left")
	ErrShardsOut  = errors.New("too many shards are on OSDs that are down and out")
	errNotFetched = errors.New("the shards have not been fetched")
)

// Piece is a range of a generation's plain bytes, within one segment. Generations never change, so a
// piece that was fetched stays valid.
type Piece struct {
	Object     string
	Generation wire.Version
	Off, End   uint64
	Data       []byte
	Err        error // ErrShardsLost, ErrShardsOut or frames.ErrCorrupt
	// If a piece has both Data and Err, the error is only for these bytes.
	Lacks lostdata.Ranges
}

// View shows erasure-coded objects as if they were replicated. It takes coded bytes from the pieces
// that it was given, and notes those that it lacks. If there are such Needs, the caller must discard
// its results, fetch the pieces and try again with a new view.
type View struct {
	Store
	Objects *Collection // as seen through the view
	Needs   []Piece
	Err     error // of a piece that was used, or of a block map

	pieces []Piece
}

// View returns a view with the pieces that an operation has fetched so far.
func (c *Collection) View(pieces []Piece) *View {
	objects := *c
	v := &View{Store: c.store, Objects: &objects, pieces: pieces}
	objects.store = v
	return v
}

// Coded reports whether an object has a block map.
func (c *Collection) Coded(name string) bool {
	_, ok := c.store.Xattr(c.pg, name, blockmap.Xattr)
	return ok
}

// Tried reports whether compression has failed to shrink this version of a replicated object.
func (c *Collection) Tried(name string, v wire.Version) bool {
	mark, ok := c.store.Xattr(c.pg, name, blockmap.TriedXattr)
	return ok && blockmap.Marks(mark, v)
}

// BlockMap returns that of an object, or nil if it has none.
func (c *Collection) BlockMap(name string) (*blockmap.Map, error) { return mapOf(c.store, c.pg, name) }

func mapOf(s Store, pg wire.PGID, name string) (*blockmap.Map, error) {
	b, ok := s.Xattr(pg, name, blockmap.Xattr)
	if !ok {
		return nil, nil
	}
	m, err := blockmap.Decode(b)
	if err != nil {
		return nil, fmt.Errorf("object %q: %w", name, err)
	}
	return m, nil
}

func (v *View) blockMap(name string) (*blockmap.Map, bool) {
	m, err := mapOf(v.Store, v.Objects.pg, name)
	if err != nil {
		v.Err = err
	}
	return m, err == nil
}

// bytes returns a run of a generation, or nil if it is not at hand.
func (v *View) bytes(name string, m *blockmap.Map, off, end uint64) ([]byte, error) {
	for _, p := range v.pieces {
		if p.Object == name && p.Generation == m.Generation && p.Off <= off && end <= p.End {
			if p.Err != nil && (p.Data == nil || p.Lacks.Touches(off, end-off)) {
				v.Err = p.Err
				return nil, p.Err
			}
			return p.Data[off-p.Off : end-p.Off], nil
		}
	}
	from, to := m.Segment(off)
	for i := range v.Needs {
		if p := &v.Needs[i]; p.Object == name && from <= p.Off && p.Off < to {
			p.Off, p.End = min(p.Off, off), max(p.End, end)
			return nil, nil
		}
	}
	v.Needs = append(v.Needs, Piece{Object: name, Generation: m.Generation, Off: off, End: end})
	return nil, nil
}

// patch is coded bytes, at an offset in the buffer of a read.
type patch struct {
	at   uint64
	data []byte
}

func (v *View) patches(name string, off, n uint64) (patches []patch, _ error) {
	m, ok := v.blockMap(name)
	if !ok {
		return nil, v.Err
	} else if m == nil {
		return nil, nil
	}
	for from, to := range m.Runs(off, off+n) {
		data, err := v.bytes(name, m, from, to)
		if err != nil {
			return nil, err
		}
		patches = append(patches, patch{from - off, data})
	}
	return patches, nil
}

// Read implements Store. It succeeds without the bytes that it needs, so that one attempt finds
// all needs.
func (v *View) Read(pg wire.PGID, name string, off uint64, dst []byte) (int, error) {
	patches, err := v.patches(name, off, uint64(len(dst)))
	if err != nil || len(v.Needs) > 0 {
		return len(dst), err
	}
	n, err := v.Store.Read(pg, name, off, dst)
	for _, p := range patches {
		copy(dst[p.at:], p.data)
	}
	return n, err
}

// Start implements Store.
func (v *View) Start(pg wire.PGID, name string, off, n uint64, room func(int) []byte) ([]byte, Later, error) {
	patches, err := v.patches(name, off, n)
	if err != nil {
		return nil, nil, err
	} else if len(v.Needs) > 0 {
		return nil, nil, errNotFetched
	}
	covered := uint64(0)
	for _, p := range patches {
		covered += uint64(len(p.data))
	}
	r := &patchedRead{n: int(n), patches: patches}
	if covered < n {
		if r.local, r.later, err = v.Store.Start(pg, name, off, n, room); err != nil || covered == 0 {
			return r.local, r.later, err
		}
	}
	return nil, r, nil
}

// patchedRead assembles local and coded bytes outside the core.
type patchedRead struct {
	n       int
	local   []byte
	later   Later
	patches []patch
}

func (r *patchedRead) Len() int { return r.n }

func (r *patchedRead) Drop() {
	if r.later != nil {
		r.later.Drop()
	}
}

func (r *patchedRead) Fetch(room func(int) []byte) (b []byte, crc uint32, err error) {
	switch b = r.local; {
	case r.later != nil:
		if b, _, err = r.later.Fetch(room); err != nil {
			return nil, 0, err
		}
	case b == nil:
		b = room(r.n)
	}
	for _, p := range r.patches {
		copy(b[p.at:], p.data)
	}
	return b, crc32.Checksum(b, castagnoli), nil
}

// Stat implements Store.
func (v *View) Stat(pg wire.PGID, name string) (Stat, bool) {
	st, exists := v.Store.Stat(pg, name)
	if m, _ := v.blockMap(name); m != nil {
		st.Allocated += m.Bytes()
	}
	return st, exists
}

// Extents implements Store.
func (v *View) Extents(pg wire.PGID, name string) []wire.Extent {
	local := v.Store.Extents(pg, name)
	if m, _ := v.blockMap(name); m != nil {
		st, _ := v.Store.Stat(pg, name)
		return m.Extents(local, st.Size)
	}
	return local
}

// Xattrs implements Store. It hides those of the OSD.
func (v *View) Xattrs(pg wire.PGID, name string) []wire.KV {
	return withoutReserved(v.Store.Xattrs(pg, name))
}

func withoutReserved(all []wire.KV) []wire.KV {
	reserved := func(kv wire.KV) bool {
		return blockmap.Reserved(kv.Key) || kv.Key == HistoryXattr || kv.Key == SourcesXattr || kv.Key == OriginXattr
	}
	if slices.ContainsFunc(all, reserved) {
		return slices.DeleteFunc(slices.Clone(all), reserved)
	}
	return all
}

// Adapt returns changes that also keep the block maps of their objects right. They are to be logged
// in this order, and only if the view has neither Needs nor Err afterwards.
func (v *View) Adapt(changes []layers.Change) []layers.Change {
	adapted, maps := slices.Clone(changes), map[string]*blockmap.Map{}
	for i, c := range changes {
		m, seen := maps[c.Name]
		if !seen {
			m, _ = v.blockMap(c.Name)
		}
		if m != nil {
			adapted[i].Muts, m = v.adapt(c, m)
		}
		maps[c.Name] = m
	}
	return adapted
}

// adapt is Adapt for one change. If a truncation ends in a block whose shards are gone for good, what is
// left of that block is marked as lost. If they may return, it fails like any other change.
func (v *View) adapt(c layers.Change, old *blockmap.Map) ([]wire.ObjOp, *blockmap.Map) {
	var gone lostdata.Ranges
	muts, next := old.Apply(c.Muts, func(off, end uint64) []byte {
		earlier := v.Err
		data, err := v.Objects.rules.blockRest(v, c.Name, old, off, end) // the error is in v.Err too
		if err != nil && !errors.Is(err, ErrShardsOut) && OnlyShortens(c.Muts) {
			v.Err = earlier
			gone = gone.Union(lostdata.Between(off, end))
			return make([]byte, end-off)
		}
		return slices.Clone(data)
	})
	if len(gone) == 0 {
		return muts, next
	}
	return slices.Concat(muts, v.Objects.markGone(c, gone)), next
}

// ReadAt fills dst with bytes that an object has, for a job outside the core.
func (c *Collection) ReadAt(name string, off uint64, dst []byte) error {
	_, err := c.store.Read(c.pg, name, off, dst)
	return err
}

// ReadAll reads a whole object into dst, for a job outside the core, and returns its extents.
func (c *Collection) ReadAll(name string, dst []byte) ([]wire.Extent, error) {
	c.Prefetch(name)
	extents := c.store.Extents(c.pg, name)
	for _, e := range extents {
		for off, end := e.Off, min(e.Off+e.Len, uint64(len(dst))); off < end; off += encodeReadBytes {
			if _, err := c.store.Read(c.pg, name, off, dst[off:min(off+encodeReadBytes, end)]); err != nil {
				return nil, err
			}
		}
	}
	return extents, nil
}
