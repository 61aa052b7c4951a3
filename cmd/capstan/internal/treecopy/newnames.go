package treecopy

import (
	"sync"

	"golang.org/x/sys/unix"

	"strings"

	"github.com/capstan-fs/capstan/internal/base/nofollow"
)

// maxNewNames bounds newNames. Beyond it, every hard-linked file is visited.
const maxNewNames = 1 << 18

// newNames counts the names that hard-linked files have gained since an update's base. The destination may have
// such a file under another name, which the diff does not show if the new one was moved in from outside the tree.
type newNames struct {
	mu       sync.Mutex
	unmet    map[string]uint64 // by linkKey: how many other names the file has
	overflow bool
}

func (n *newNames) add(src *node) {
	n.mu.Lock()
	defer n.mu.Unlock()
	key := linkKey(src)
	unmet, known := n.unmet[key]
	if !known {
		unmet = uint64(src.Nlink)
	}
	switch {
	case unmet == 1:
		delete(n.unmet, key)
	case !known && len(n.unmet) == maxNewNames:
		n.overflow = true
	case n.unmet == nil:
		n.unmet = map[string]uint64{key: unmet - 1}
	default:
		n.unmet[key] = unmet - 1
	}
}

// findOtherNames follows the first pass of an update. If that has met none of the older names of a file with a
// new one, it walks the whole source and adds those to the next pass.
func (c *copier) findOtherNames(next *PathSet) error {
	wanted := &c.newNames
	for key := range wanted.unmet {
		_, met, err := c.hardLinks.firsts.get(key)
		if err != nil {
			return err
		}
		if met {
			delete(wanted.unmet, key)
		}
	}
	if len(wanted.unmet) == 0 && !wanted.overflow || c.Update.Doubtful.IsEverything() {
		return nil
	}
	walk := nofollow.Walk{Jobs: c.Jobs,
		Visit: func(f *nofollow.Found) (bool, error) {
			if f.Kind() != unix.S_IFDIR && f.Nlink > 1 && (wanted.overflow || wanted.unmet[linkKey(f.Node)] > 0) {
				next.Add(strings.Join(f.Names(), "/"), true)
			}
			return true, nil
		},
		OnError: func(path string, _ error) { next.Add(path, true) }} // the next pass reports it
	return inSource(walk.Run(c.ctx, c.roots.src))
}
