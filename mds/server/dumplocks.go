package server

import (
	"slices"
	"time"

	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/mds/internal/locksvc"
)

// returnPatience is how long `capstan locks` waits for a mount that grants a file's locks itself.
const returnPatience = time.Second

// dumpLocks is called with mu held and a rank. It unlocks while it waits.
func (d *Daemon) dumpLocks(name string) (*mds.InodeInfo, error) {
	delegated := func(l mds.FileLockInfo) bool { return l.Kind == locksvc.KindDelegation }
	for began := time.Now(); ; {
		info, err := d.rank.DumpLocks(name)
		if err != nil || !slices.ContainsFunc(info.FileLocks, delegated) || time.Since(began) > returnPatience {
			return info, err
		}
		d.mu.Unlock()
		d.tick() // sends the recall
		time.Sleep(10 * time.Millisecond)
		d.mu.Lock()
	}
}
