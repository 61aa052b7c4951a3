package fuse

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/fuse/internal/thread"
	"github.com/capstan-fs/capstan/wire"
)

// idmap serves a connection that allows idmapped mounts. Its requests carry ids only if they create an
// inode, whichever mount they come through (I1). A nil *idmap records nothing.
type idmap struct {
	fs     *fileSystem
	device uint64

	mu      sync.Mutex
	names   map[entryName]lookedUp
	threads map[uint32]hostIDs
}

type entryName struct {
	dir  wire.Ino
	name string
}

// lookedUp is the inode that the kernel last got for a name, and the threads that have asked for it since.
type lookedUp struct {
	ino     wire.Ino
	threads []uint32
}

// hostIDs are a thread's ids as `capstan top` shows them. No permission depends on them.
type hostIDs struct {
	uid, gid uint32
	read     time.Time
}

const (
	noID = math.MaxUint32 // FUSE_INVALID_UIDGID

	maxIdmapRecords = 8192 // names, and threads; a missing name costs a call one retry
	maxNameThreads  = 16
	hostIDsLifetime = time.Second
)

var _ client.Idmapped = (*idmap)(nil)

func newIdmap(fs *fileSystem, device uint64) *idmap {
	return &idmap{fs: fs, device: device, names: map[entryName]lookedUp{}, threads: map[uint32]hostIDs{}}
}

// complete fills in what a request's header leaves open. A file server's thread acts for one user after
// another, so ids that may go into the audit log must be fresh.
func (m *idmap) complete(k *client.Caller, fresh bool) {
	if m == nil {
		return
	}
	k.Idmapped = m
	if k.UID != noID {
		return
	}
	m.mu.Lock()
	ids := m.threads[k.PID]
	m.mu.Unlock()
	if fresh || time.Since(ids.read) > hostIDsLifetime {
		ids = hostIDs{read: time.Now()}
		ids.uid, ids.gid = thread.IDs(k.PID)
		m.mu.Lock()
		put(m.threads, k.PID, ids)
		m.mu.Unlock()
	}
	k.UID, k.GID = ids.uid, ids.gid
}

// identify gives a caller the ids that it has in this file system, or reports that they cannot be known.
// It reads the caller's mount table, which is too slow for all but rare requests.
func (m *idmap) identify(k *client.Caller) bool {
	if m == nil {
		return true
	}
	uid, gid := thread.IDs(k.PID)
	if uid == noID || !thread.SeesOnlyPlainMounts(k.PID, m.device) {
		return false
	}
	k.UID, k.GID, k.Idmapped = uid, gid, nil
	return true
}

// put evicts any one record if the map is full.
func put[K comparable, V any](records map[K]V, key K, value V) {
	if _, replaces := records[key]; !replaces && len(records) >= maxIdmapRecords {
		for victim := range records {
			delete(records, victim)
			break
		}
	}
	records[key] = value
}

// shown notes that the kernel gets ino for a name; 0: it is absent or was renamed.
func (m *idmap) shown(at place, ino wire.Ino) {
	if m == nil {
		return
	}
	key := entryName{m.fs.ino(at.dir), at.name}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.names[key].ino != ino {
		delete(m.names, key)
	}
}

// shownTo is shown for the reply to a thread's own request.
func (m *idmap) shownTo(h *fuse.InHeader, name string, ino wire.Ino) {
	if m == nil {
		return
	}
	m.shown(place{h.NodeId, name}, ino)
	if ino == 0 {
		return
	}
	key := entryName{m.fs.ino(h.NodeId), name}
	m.mu.Lock()
	defer m.mu.Unlock()
	r := m.names[key]
	if r.ino != ino {
		r = lookedUp{ino: ino}
	}
	if !slices.Contains(r.threads, h.Pid) {
		r.threads = append(r.threads[max(0, len(r.threads)+1-maxNameThreads):], h.Pid)
	}
	put(m.names, key, r)
}

// LookedUp implements client.Idmapped.
func (m *idmap) LookedUp(thread uint32, dir wire.Ino, name string, ino wire.Ino) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := m.names[entryName{dir, name}]
	return r.ino == ino && slices.Contains(r.threads, thread)
}

// RefreshAuth implements client.Idmapped.
func (m *idmap) RefreshAuth(ino wire.Ino, isDir, drain bool) error {
	return m.fs.own.RefreshAuth(ino, isDir, drain)
}
