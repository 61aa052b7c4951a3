package prefetch

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/wire"
)

// Creating precedes the creation of a name. In a directory that others change too, the kernel's lookup
// before it costs a second round trip. So if the names form a series, the lookup of the next one
// travels with this request.
func (w *Walker) Creating(dir *inode.Inode, name string) {
	if dir.Dir == nil || dir.HasFs() || w.inodes.Env.Wrong != 0 || w.inodes.Env.Leaving {
		return
	}
	next, foreseen := dir.Dir.Walk.Created(name, successor)
	if foreseen && wire.ValidName(next) {
		w.requests.Tell(&wire.Request{Op: wire.OpLookup, Flags: wire.ReqPrefetch, Ino: dir.Ino, Name: next}, dir)
	}
}

// successor continues two names that differ only in a rising number, or returns "".
func successor(a, b string) string {
	const digits = "0123456789"
	same := 0
	for same < min(len(a), len(b)) && a[same] == b[same] {
		same++
	}
	prefix := strings.TrimRight(a[:same], digits)
	suffix := strings.TrimLeft(b[len(prefix):], digits)
	first, found := strings.CutSuffix(a[len(prefix):], suffix)
	second := b[len(prefix) : len(b)-len(suffix)]
	x, errX := strconv.ParseUint(first, 10, 62)
	y, errY := strconv.ParseUint(second, 10, 62)
	if !found || errX != nil || errY != nil || y <= x {
		return ""
	}
	return fmt.Sprintf("%s%0*d%s", prefix, len(second), 2*y-x, suffix)
}
