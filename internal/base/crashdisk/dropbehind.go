package crashdisk

import "sync"

// keptBytes of the latest writes stay in the page cache. Older ones have been synced.
const keptBytes = 16 << 20

// dropBehind stands in for O_DIRECT where the kernel ignores that flag. It gives the pages of earlier
// writes back, so that a stream reuses the same memory and does not push out what is read.
type dropBehind struct {
	CachedFile

	mu     sync.Mutex
	recent []span // oldest first
	bytes  int64  // of those
}

type span struct{ off, n int64 }

func (f *dropBehind) WriteAt(p []byte, off int64) (int, error) {
	for _, old := range f.add(span{off, int64(len(p))}) {
		f.Forget(old.off, old.n) // it leaves dirty pages alone
	}
	return f.CachedFile.WriteAt(p, off)
}

// add returns the writes that are no longer among the latest.
func (f *dropBehind) add(s span) (expired []span) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for f.bytes > keptBytes {
		expired = append(expired, f.recent[0])
		f.bytes -= f.recent[0].n
		f.recent = f.recent[1:]
	}
	f.recent = append(f.recent, s)
	f.bytes += s.n
	return expired
}
