package walk

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/fsck"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// synthetic makes up the objects of a sound tree as they are read. Directory i has the subdirectories
// 10i+1 to 10i+10, as far as they exist, and ten files of one byte. In every tenth directory the last
// file has two names, and the journal has a newer record of each of the others.
type synthetic struct {
	dirs    int
	journal *os.File
	keep    func(ino wire.Ino) bool // whether the index has an entry; nil: always
	append  func(*mds.EntryRecord)  // to the journal

	requests, lists atomic.Int64
	end             atomic.Int64 // of the journal
}

const (
	filesPerDir = 10
	inosPerDir  = filesPerDir + 1
)

var syntheticParams = fsck.Params{MetaPool: 1, DataPool: 2, InoRanges: []uint64{1}}

func newSynthetic(tb testing.TB, dirs int) *synthetic {
	file, err := os.Create(filepath.Join(tb.TempDir(), "journal"))
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = file.Close() })
	s := &synthetic{dirs: dirs, journal: file}
	w := journal.NewWriter(journal.Mark{}, 1, journal.DefaultLimits)
	add := func(e *mds.EntryRecord) {
		w.Append(mds.EncodeRecord(e))
		for off, b, ok := w.Next(); ok; off, b, ok = w.Next() {
			if _, err := file.WriteAt(b, int64(off)); err != nil {
				tb.Fatal(err)
			}
			w.Done(off)
			s.end.Store(int64(off) + int64(len(b)))
		}
	}
	s.append = add
	add(mds.SegmentHead(wire.FirstFreeIno+1<<36, 2<<40))
	for i := 0; i < dirs; i += 10 {
		e, h := &mds.EntryRecord{}, s.header(i)
		for f := 1; f < filesPerDir; f++ {
			rec := homeRecord(fileName(f), fileInode(i, f))
			rec.Version++
			e.AddDentry(dirIno(i), fileName(f), rec, h)
		}
		add(e)
	}
	return s
}

func fileIno(dir, f int) wire.Ino { return wire.FirstFreeIno + wire.Ino(dir*inosPerDir+f) }
func fileName(f int) string       { return fmt.Sprintf("sample-%06d.dat", f) }
func dirName(i int) string        { return "d" + strconv.Itoa(i) }
func isLinked(dir, f int) bool    { return dir%10 == 0 && f == filesPerDir }

func dirIno(i int) wire.Ino {
	if i == 0 {
		return wire.RootIno
	}
	return fileIno(i, 0)
}

func newInode(ino wire.Ino, mode uint32) *mds.InodeRecord {
	in, now := &mds.InodeRecord{}, wire.Time{Sec: 1 << 31, Nsec: 1 << 29}
	in.Ino, in.Mode, in.Nlink, in.Atime, in.Mtime, in.Btime = ino, mode, 1, now, now, now
	return in
}

func fileInode(dir, f int) *mds.InodeRecord {
	in := newInode(fileIno(dir, f), syscall.S_IFREG)
	in.Size, in.ObjectSize = 1, 4<<20
	in.Pool = syntheticParams.DataPool
	if isLinked(dir, f) {
		in.Nlink, in.Nest = 2, &mds.NestRecord{RBytes: 1, RFiles: 1}
		in.Backs = []mds.BackPointer{{Dir: dirIno(dir), Name: fileName(f)}, {Dir: dirIno(dir), Name: "link"}}
	}
	return in
}

func homeRecord(name string, in *mds.InodeRecord) *mds.DentryRecord {
	return &mds.DentryRecord{Version: 1, Hash: mds.HashName(name), Kind: mds.DentryHome, Ino: in.Ino, Type: in.Mode, Inode: in}
}

func pairOf(name string, rec *mds.DentryRecord) wire.KV {
	return wire.KV{Key: mds.DentryKey(name), Val: mds.EncodeRecord(rec)}
}

// rstat sums up directory i and all below it.
func (s *synthetic) rstat(i int) *mds.NestRecord {
	n := uint64(0)
	for first, last := i, i; first < s.dirs; first, last = 10*first+1, 10*last+10 {
		n += uint64(min(last+1, s.dirs) - first)
	}
	return &mds.NestRecord{RBytes: n * filesPerDir, RFiles: n * filesPerDir, RSubdirs: n - 1}
}

func (s *synthetic) header(i int) *mds.HeaderRecord {
	h, sum := &mds.HeaderRecord{Version: 3, Subdirs: uint64(min(max(s.dirs-10*i-1, 0), 10))}, s.rstat(i)
	h.Entries, h.RBytes, h.RFiles, h.RSubdirs = h.Subdirs+filesPerDir, sum.RBytes, sum.RFiles, sum.RSubdirs
	if isLinked(i, filesPerDir) {
		h.Entries++
	}
	return h
}

func (s *synthetic) dentries(i int) (pairs []wire.KV) {
	for sub := 10*i + 1; sub <= 10*i+10 && sub < s.dirs; sub++ {
		in := newInode(dirIno(sub), syscall.S_IFDIR)
		in.Nest = s.rstat(sub)
		pairs = append(pairs, pairOf(dirName(sub), homeRecord(dirName(sub), in)))
	}
	for f := 1; f <= filesPerDir; f++ {
		in := fileInode(i, f)
		if !isLinked(i, f) {
			pairs = append(pairs, pairOf(fileName(f), homeRecord(fileName(f), in)))
		}
		for k, back := range in.Backs {
			rec := homeRecord(back.Name, in)
			rec.Kind, rec.Inode = mds.DentryRemote, nil
			if k == 0 {
				rec.Charge = &mds.ChargeRecord{Bytes: 1}
			}
			pairs = append(pairs, pairOf(back.Name, rec))
		}
	}
	return pairs
}

// linksDir is where all hard-linked inodes are, since their numbers differ by multiples of ten.
var linksDir = wire.LinksDir(0, mds.ShardOf(fileIno(0, filesPerDir)))

func dirOfKey(key string) int {
	name, _ := mds.DentryName(key)
	ino, _ := strconv.ParseUint(name, 16, 64)
	return int(wire.Ino(ino)-wire.FirstFreeIno) / inosPerDir
}

// links returns the pairs of linksDir that an operation may ask for.
func (s *synthetic) links(op wire.ObjOp) (pairs []wire.KV) {
	first := 0
	if key := slices.Max(append([]string{op.From}, op.Keys...)); key != "" {
		first = dirOfKey(key)
	}
	for i := first; i < s.dirs && len(pairs) < int(op.Max)+2; i += 10 {
		name := mds.StrayName(fileIno(i, filesPerDir))
		pairs = append(pairs, pairOf(name, homeRecord(name, fileInode(i, filesPerDir))))
	}
	return pairs
}

func (s *synthetic) index(object uint64, keys []string) (pairs []wire.KV) {
	for ino := wire.Ino(object << 12); ino < wire.Ino((object+1)<<12) && ino < fileIno(s.dirs, 0); ino++ {
		i, f := int(ino-wire.FirstFreeIno)/inosPerDir, int(ino-wire.FirstFreeIno)%inosPerDir
		if ino == wire.FirstFreeIno || s.keep != nil && !s.keep(ino) || keys != nil && !slices.Contains(keys, mds.IndexKey(ino)) {
			continue
		}
		at := mds.IndexRecord{Dir: dirIno(i), Name: fileName(f)}
		if f == 0 {
			at = mds.IndexRecord{Dir: dirIno((i - 1) / 10), Name: dirName(i)}
		} else if isLinked(i, f) {
			at = mds.IndexRecord{Dir: linksDir, Name: mds.StrayName(ino)}
		}
		pairs = append(pairs, wire.KV{Key: mds.IndexKey(ino), Val: mds.EncodeRecord(&at)})
	}
	return pairs
}

func (s *synthetic) directory(ino wire.Ino, op wire.ObjOp) (h *mds.HeaderRecord, pairs []wire.KV) {
	switch {
	case ino == wire.RootIno || ino >= wire.FirstFreeIno:
		i := int(max(ino, wire.FirstFreeIno)-wire.FirstFreeIno) / inosPerDir
		return s.header(i), s.dentries(i)
	case ino == linksDir:
		return &mds.HeaderRecord{Version: 1, Entries: uint64(s.dirs+9) / 10}, s.links(op)
	case ino == mds.BaseIno:
		names, inos := mds.SystemDirs(0)
		for i, name := range names {
			pairs = append(pairs, pairOf(name, homeRecord(name, newInode(inos[i], syscall.S_IFDIR))))
		}
	}
	return &mds.HeaderRecord{Version: 1, Entries: uint64(len(pairs))}, pairs
}

func (s *synthetic) Do(_ context.Context, obj wire.ObjectID, ops []wire.ObjOp) (uint32, []wire.ObjResult, error) {
	if mds.IsSnapshotObject(obj.Name) {
		return uint32(syscall.ENOENT), nil, nil
	}
	res, op := make([]wire.ObjResult, len(ops)), ops[0]
	var pairs []wire.KV
	switch kind, n, _ := mds.MetaObject(obj.Name); kind {
	case mds.MetaJournalHead:
		res[0].Data = journal.Header{Inc: 1}.Encode()
		return 0, res, nil
	case mds.MetaJournal:
		var err error
		res[0].Data, err = io.ReadAll(io.NewSectionReader(s.journal, int64(n*journal.ObjectBytes+op.Off), int64(op.Len))) // short at its end
		return 0, res, err
	case mds.MetaIndex:
		pairs = s.index(n, op.Keys)
	default:
		var h *mds.HeaderRecord
		h, pairs = s.directory(wire.Ino(n), op)
		if len(ops) > 1 && ops[1].Kind == wire.ObjGetXattrs {
			res[1].Pairs = []wire.KV{{Key: mds.HeaderXattr, Val: mds.EncodeRecord(h)}}
		}
	}
	s.requests.Add(1)
	slices.SortFunc(pairs, func(a, b wire.KV) int { return strings.Compare(a.Key, b.Key) })
	res[0].Pairs = slices.DeleteFunc(pairs, func(kv wire.KV) bool {
		return kv.Key <= op.From || op.Keys != nil && !slices.Contains(op.Keys, kv.Key)
	})
	if op.Keys == nil && len(res[0].Pairs) > int(op.Max) {
		res[0].Pairs, res[0].More = res[0].Pairs[:op.Max], true
	}
	return 0, res, nil
}

func (s *synthetic) List(_ context.Context, pool uint32, each func([]wire.PGObject, int, int)) error {
	s.lists.Add(1)
	one := func(name string, size uint64) { each([]wire.PGObject{{Name: name, Size: size}}, 1, 1) }
	for n := range s.dirs {
		i := n * 7919 % s.dirs // in no order, like a pool
		if pool == syntheticParams.MetaPool {
			one(mds.DirObjectName(dirIno(i)), 0)
		}
		for f := 1; f <= filesPerDir && pool == syntheticParams.DataPool; f++ {
			one(wire.DataObject(pool, fileIno(i, f), 0).Name, 1)
		}
	}
	if pool == syntheticParams.MetaPool {
		_, system := mds.SystemDirs(0)
		for _, ino := range append(system, mds.BaseIno) {
			if ino != wire.RootIno {
				one(mds.DirObjectName(ino), 0)
			}
		}
		for ino := wire.FirstFreeIno; ino < fileIno(s.dirs, 0); ino += 1 << 12 {
			one(mds.IndexObjectName(ino), 0)
		}
	}
	return nil
}
