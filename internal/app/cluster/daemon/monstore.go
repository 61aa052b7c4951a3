package daemon

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"io/fs"
	"os"
	"syscall"
	"time"

	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/capstan-fs/capstan/internal/app/cluster/datadir"
)

// bbolt maps its file and trusts the pages: a truncated file causes SIGBUS in a later read, and an
// empty one is silently initialized. So the file is checked before it is opened.

// checkBolt compares the length of a bbolt file with that recorded in the newer of its two meta
// pages. A missing file is left to the caller.
func checkBolt(path string) error {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	fi, err := f.Stat()
	if err != nil {
		return err
	}
	const header, metaBytes = 16, 64
	var pages, pageSize, newest uint64
	for _, size := range []int64{int64(os.Getpagesize()), 4096, 16384, 65536} {
		for i := range int64(2) {
			b := make([]byte, header+metaBytes)
			if _, err := f.ReadAt(b, i*size); err != nil && !errors.Is(err, io.EOF) {
				return err
			}
			m := b[header:]
			h := fnv.New64a()
			h.Write(m[:56])
			if binary.NativeEndian.Uint32(m) != 0xED0CDAED || binary.NativeEndian.Uint64(m[56:]) != h.Sum64() || int64(binary.NativeEndian.Uint32(m[8:])) != size {
				continue
			}
			if txid := binary.NativeEndian.Uint64(m[48:]); pages == 0 || txid > newest {
				pages, pageSize, newest = binary.NativeEndian.Uint64(m[40:]), uint64(size), txid
			}
		}
		if pages != 0 {
			break
		}
	}
	switch {
	case pages == 0:
		return fmt.Errorf("%s is damaged: it is not a database, or both its meta pages are corrupt", path)
	case uint64(fi.Size()) < pages*pageSize:
		return fmt.Errorf("%s is damaged: it is truncated: %d bytes, its meta page says %d", path, fi.Size(), pages*pageSize)
	}
	return walkBolt(path)
}

// walkBolt reads every reachable page. bbolt does so too when it opens the file, but in its own
// goroutine, where a panic over a bad page cannot be recovered.
func walkBolt(path string) error {
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true, Timeout: 2 * time.Second})
	if err != nil {
		return fmt.Errorf("%s is damaged or in use: %w", path, err)
	}
	defer func() { _ = db.Close() }()
	return db.View(func(tx *bbolt.Tx) error {
		return tx.ForEach(func(_ []byte, b *bbolt.Bucket) error {
			return b.ForEach(func(_, _ []byte) error { return nil })
		})
	})
}

const (
	rejoin  = "remove %s and start this monitor again, it is filled from the others"
	restore = "move %s aside and rebuild it with `capstan mon restore` (a monitor that never came up may start on an empty directory)"
)

// checkMonStore refuses a monitor's store that lost its database: an empty one would become
// another, new cluster.
func checkMonStore(d *datadir.Dir, several bool) error {
	db := d.File("store/raft.db")
	err := checkBolt(db)
	if errno := syscall.Errno(0); errors.As(err, &errno) || errors.Is(err, bolterrors.ErrTimeout) {
		return err // it could not be read, which says nothing about its content
	}
	if fi, serr := os.Stat(db); serr != nil || fi.Size() == 0 {
		if _, merr := os.Stat(d.File(datadir.ServedFile)); merr != nil {
			return nil // it never led: nothing can be lost
		}
		err = fmt.Errorf("%s is damaged: it is gone or empty, but this monitor has served before", db)
	}
	if err != nil {
		what := restore
		if several {
			what = rejoin
		}
		return fmt.Errorf("%w: "+what, err, d.Path)
	}
	return nil
}
