package treecopy

import (
	"fmt"
	"sync"
)

// keptFiles records which file of the source each hard-linked file of the destination is kept for. Two of
// its names may be separate files in the source by now, even with the same content and times.
type keptFiles struct {
	mu      sync.Mutex
	sources table[keptFor]
}

type keptFor struct{ Source inodeID }

func (keptFor) size() int { return 0 }

// claim reports whether old may stay as the copy of src, which it may for only one file.
func (k *keptFiles) claim(old, src *node) (bool, error) {
	if old.Nlink < 2 {
		return true, nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	key := fmt.Sprint(old.ID())
	earlier, found, err := k.sources.get(key)
	if found || err != nil {
		return err == nil && earlier.Source == src.ID(), err
	}
	return true, k.sources.put(key, keptFor{src.ID()})
}

// mayServeAnother reports whether the old file may be the copy of another source file, under a name that
// an update does not visit. No claim would show that.
func (f *file) mayServeAnother() (bool, error) {
	if f.Update == nil || f.old.Nlink < 2 || f.follows(f.was, f.src) || f.Update.Doubtful.IsEverything() {
		return false, nil
	}
	first, met, err := f.hardLinks.firsts.get(linkKey(f.src)) // an earlier pass may have made it
	return !met || first.Copy != f.old.ID(), err
}
