// Package mountstate keeps what the next process needs to serve a mount: the requests in flight,
// the inodes and open files that the kernel knows, and the file locks. The state lies in shared
// memory and is updated by plain stores, so it is current whenever the process dies.
//
// One process uses a state at a time. The layout is that of the structs in records.go, and any
// change of an offset or a size needs a new Version.
package mountstate

import (
	"cmp"
	"errors"
	"fmt"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/wire"

	"github.com/capstan-fs/capstan/internal/base/must"
)

// Version is the layout that this program reads and writes.
const Version = 1

const (
	magic         = 0x544e554f4d504143 // "CAPMOUNT"
	headerBytes   = 64 << 10
	inSnapshotsAt = headerBytes / 2
	inotifyAt     = headerBytes / 4 * 3
	holdersAt     = headerBytes / 8 * 7
	stopsAt       = holdersAt + 4
	piecesAt      = stopsAt + 4
	lossesAt      = piecesAt + 4
	writersAt     = lossesAt + 4
	unconfirmedAt = writersAt + 4
	unflushedAt   = unconfirmedAt + 4
	blocksAt      = unflushedAt + 4
	// The file is sparse. After the header's, it has one region for each table.
	regions     = 7
	regionBytes = 1 << 40
	// The holders lie in the upper half of the header's region, which the state of every version has.
	holdersStart = regionBytes / 2
	// The stops, which are few, lie below them.
	stopsStart = regionBytes / 4
	// Below those lie the pieces of messages.
	piecesStart = regionBytes / 8
	// Each further table has half the room of the one above it.
	lossesStart      = regionBytes / 16
	writersStart     = regionBytes / 32
	unconfirmedStart = regionBytes / 64
	unflushedStart   = regionBytes / 128
	// The blocks of buffered data need the most room, and take the upper half of the holders'.
	blocksStart = regionBytes / 4 * 3
)

// State is the state of one mount.
type State struct {
	*Header
	InSnapshots *InSnapshots
	Inotify     *Inotify

	Requests Requests
	Inodes   Table[Inode]
	Files    Table[File]
	Locks    Table[Lock]
	Owners   Table[LockOwner]
	Dirs     Table[Dir]
	Pages    Table[Page]
	// WatchedNames lies after the other regions. Only a mount with the option inotify uses it.
	WatchedNames Table[WatchedName]
	Holders      Table[Holder]
	Stops        Table[Stop] // only a process of version 0.6.0 adds to it
	Messages     Messages
	Losses       Table[Loss]
	Writers      Table[Writer]
	Unconfirmed  Table[Unconfirmed]
	Unflushed    Table[Unflushed]
	Buffers      Buffers

	// Unfold is set on a mount that folds inode numbers. It returns the open file that has one, or 0.
	Unfold func(shown uint64) wire.Ino

	header []byte
	fd     int
}

// InoOf returns the open file for an inode number that /proc shows.
func (s *State) InoOf(shown uint64) wire.Ino {
	if s.Unfold != nil {
		return s.Unfold(shown)
	}
	return wire.Ino(shown)
}

// New returns an empty state.
func New() (*State, error) {
	fd, err := unix.MemfdCreate("capstan-mount", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("create the mount's state: %w", err)
	}
	if err := unix.Ftruncate(fd, (regions+2)*regionBytes); err != nil {
		return nil, errors.Join(fmt.Errorf("size the mount's state: %w", err), unix.Close(fd))
	}
	s, err := mapHeader(fd)
	if err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	s.Magic, s.Version = magic, Version
	s.Load()
	return s, nil
}

// Open maps the header of another process's state. Load must follow once that process has ended.
func Open(fd int) (*State, error) {
	s, err := mapHeader(fd)
	switch {
	case err != nil:
		return nil, err
	case s.Magic != magic:
		return nil, errNoState
	case s.Version != Version:
		return nil, fmt.Errorf("the mount's state has version %d and this program reads version %d",
			s.Version, Version)
	}
	return s, nil
}

var errNoState = errors.New("the descriptor does not hold the state of a mount")

func mapHeader(fd int) (*State, error) {
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil || st.Size < headerBytes {
		return nil, errors.Join(errNoState, err)
	}
	b, err := unix.Mmap(fd, 0, headerBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return nil, fmt.Errorf("map the mount's state: %w", err)
	}
	return &State{Header: (*Header)(unsafe.Pointer(&b[0])), InSnapshots: (*InSnapshots)(unsafe.Pointer(&b[inSnapshotsAt])),
		Inotify: (*Inotify)(unsafe.Pointer(&b[inotifyAt])), header: b, fd: fd}, nil
}

// regionAt returns a region whose chunks are counted at an offset of the header.
func (s *State) regionAt(start int64, countAt int) region {
	return region{fd: s.fd, start: start, count: (*uint32)(unsafe.Pointer(&s.header[countAt]))}
}

// LiveRoot is the directory of the live tree at or above the mount's root.
func (s *State) LiveRoot() wire.Ino { return cmp.Or(s.InSnapshots.Of, s.Root) }

// Load maps the tables.
func (s *State) Load() {
	tables := [regions]interface{ load(region) }{
		&s.Requests, &s.Inodes, &s.Files, &s.Locks, &s.Owners, &s.Dirs, &s.Pages}
	for i, t := range tables {
		t.load(region{fd: s.fd, start: int64(i+1) * regionBytes, count: &s.Chunks[i]})
	}
	s.WatchedNames.load(region{fd: s.fd, start: (regions + 1) * regionBytes, count: &s.Inotify.Chunks})
	s.Holders.load(s.regionAt(holdersStart, holdersAt))
	s.Stops.load(s.regionAt(stopsStart, stopsAt))
	s.Messages.pieces.load(s.regionAt(piecesStart, piecesAt))
	s.Losses.load(s.regionAt(lossesStart, lossesAt))
	s.Writers.load(s.regionAt(writersStart, writersAt))
	s.Unconfirmed.load(s.regionAt(unconfirmedStart, unconfirmedAt))
	s.Unflushed.load(s.regionAt(unflushedStart, unflushedAt))
	s.Buffers.blocks.load(s.regionAt(blocksStart, blocksAt))
}

// FD returns the descriptor to pass to a successor.
func (s *State) FD() int { return s.fd }

// region is a part of the file that grows by chunks. The zero region is in private memory.
type region struct {
	fd     int
	start  int64
	count  *uint32 // chunks in use
	chunks [][]byte
}

// unmapped reports whether a predecessor used more chunks than are mapped.
func (r *region) unmapped() bool { return len(r.chunks) < int(*r.count) }

// grow maps the next chunk. Like any allocation, it panics when memory is exhausted.
func (r *region) grow(size int) []byte {
	fd, off, flags := -1, int64(0), unix.MAP_SHARED|unix.MAP_ANONYMOUS|unix.MAP_NORESERVE
	if r.count != nil {
		fd, off, flags = r.fd, r.start+int64(len(r.chunks))*int64(size), unix.MAP_SHARED
		must.Holdf(off+int64(size) <= (r.start/regionBytes+1)*regionBytes, "a table of the mount's state is full")
		*r.count = max(*r.count, uint32(len(r.chunks)+1))
	}
	b, err := unix.Mmap(fd, off, size, unix.PROT_READ|unix.PROT_WRITE, flags)
	must.Holdf(err == nil, "extend the mount's state: %v", err)
	r.chunks = append(r.chunks, b)
	return b
}

// release frees all chunks.
func (r *region) release() (err error) {
	for _, b := range r.chunks {
		err = errors.Join(err, unix.Madvise(b, unix.MADV_REMOVE), unix.Munmap(b))
	}
	r.chunks = nil
	if r.count != nil {
		*r.count = 0
	}
	return err
}
