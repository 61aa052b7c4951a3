//go:build race

package msgr

import "sync/atomic"

// A sender may recycle its data once the peer has acknowledged it. The race detector cannot see that
// order, since it runs through another process. Package syscall therefore orders every write before
// all later reads. These functions do the same for the system calls that we make ourselves.
var socketOrder atomic.Uint64

func beforeSocketWrite() { socketOrder.Add(1) }
func afterSocketRead()   { socketOrder.Load() }
