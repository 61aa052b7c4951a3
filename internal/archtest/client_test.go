package archtest

import "strings"

// clientComponents lists the packages of client/internal from the bottom up. Each may import those on
// earlier lines, and reaches the others through an interface or a callback that package client sets.
var clientComponents = []string{
	"lock extent timeouts heldlocks ticket pipe",
	"capstate dirtystate inlinestate delegationstate blockmap dentry pagebase readahead diskcache author",
	"holders",
	"loss",
	"op",
	"objio session pace kernelstate",
	"buffer snapio changestate prefetchstate",
	"inode poolcopy",
	"request usage",
	"capability atime permission filelock",
	"dormant borrow watch",
	"inline reply trim prefetch",
	"writeback delegation",
	"quota recovery",
	"fileio",
	"namespace kernelcache snapview",
	"pathread takeover",
}

func init() {
	below := []string{"caps", "clustermap", "msgr", "objecter", "wire"}
	for _, line := range clientComponents {
		n := len(below)
		for _, name := range strings.Fields(line) {
			allowed["client/internal/"+name] = below[:n:n]
			below = append(below, "client/internal/"+name)
		}
	}
	allowed["client"] = append(below, "monc") // it dials the monitors itself
	cores = append(cores, "client/internal/capstate", "client/internal/extent", "client/internal/timeouts",
		"client/internal/blockmap", "client/internal/dirtystate", "client/internal/inlinestate",
		"client/internal/delegationstate")
}
