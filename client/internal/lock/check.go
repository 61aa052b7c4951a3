package lock

import (
	"bytes"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"

	"github.com/capstan-fs/capstan/internal/base/must"
)

type level uint8

const (
	mountLevel level = 1 << iota
	inodeLevel
	componentLevel
	leafLevel
)

var (
	checking bool
	heldMu   sync.Mutex
	held     = map[string]level{} // by goroutine
)

// Check turns the check of the lock order on. Tests call it before any lock is taken. It does nothing
// under the race detector, for which the check's own lock would order everything.
func Check() {
	info, _ := debug.ReadBuildInfo()
	checking = info == nil || !slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}

func enter(l level) {
	if checking {
		record(l, l, 0)
	}
}

func check(l level) {
	if checking {
		record(l, 0, 0)
	}
}

func leave(l level) {
	if checking {
		record(l<<1, 0, l)
	}
}

// record panics if the goroutine holds a lock of level limit or a later one.
func record(limit, add, remove level) {
	var stack [32]byte
	id := string(bytes.Fields(stack[:runtime.Stack(stack[:], false)])[1])
	heldMu.Lock()
	defer heldMu.Unlock()
	now := held[id]
	must.Holdf(now < limit, "lock order: levels %04b are held at level %04b", now, limit)
	if held[id] = now&^remove | add; held[id] == 0 {
		delete(held, id)
	}
}
