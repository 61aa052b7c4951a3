package store

import (
	"errors"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/wire"
)

// locker is an open file with byte-range locks of its own. They hold across gateways, and end when
// the rank has fenced a gateway that died.
type locker struct {
	b      *Bucket
	file   *client.File
	owner  uint64
	locked bool
}

func (b *Bucket) openLocker(ino wire.Ino, flags uint32) (*locker, error) {
	f, err := b.open(ino, flags)
	if err != nil {
		return nil, err
	}
	return &locker{b: b, file: f, owner: b.store.lockOwners.Add(1)}, nil
}

func (l *locker) set(kind wire.LockType, first, last uint64, wait bool) error {
	c := l.b.c
	err := c.Client.Setlk(c.K, l.file, wire.FileLock{Type: kind, Owner: l.owner, PID: c.K.PID, Start: first, End: last, Wait: wait, OFD: wait})
	l.locked = l.locked || err == nil
	return err
}

func (l *locker) lock(first, last uint64) error { return l.set(wire.LockWrite, first, last, true) }

// lockWithin reports false if another still holds one of the bytes after that time.
func (l *locker) lockWithin(first, last uint64, patience time.Duration) (bool, error) {
	const pause = 5 * time.Millisecond
	for ; ; patience -= pause {
		err := l.set(wire.LockWrite, first, last, false)
		if !errors.Is(err, syscall.EAGAIN) {
			return err == nil, err
		}
		if patience <= 0 {
			return false, nil
		}
		time.Sleep(pause)
	}
}

func (l *locker) close() {
	if l.locked {
		l.b.c.Client.UnlockOwner(l.file, l.owner, false)
	}
	l.b.c.Client.Release(l.file)
}
