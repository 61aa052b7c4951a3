package treecopy

import (
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"os"
	"slices"
	"sync"

	"go.etcd.io/bbolt"

	"github.com/capstan-fs/capstan/internal/base/nofollow"
)

const (
	// tableBytes is the memory of a table. Beyond it the records move to a file.
	tableBytes     = 64 << 20
	recordOverhead = 192
	// spillBatch bounds a transaction, which holds a page in memory for each record.
	spillBatch = 4096
)

var bucket = []byte("records")

// table is a map whose memory is bounded. Its zero value is ready for concurrent use.
type table[V interface{ size() int }] struct {
	limit int // 0 means tableBytes

	mu     sync.Mutex
	memory map[string]V
	used   int
	disk   *bbolt.DB // in a file without a name, so nothing stays after a kill
}

func (t *table[V]) get(key string) (value V, found bool, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if value, found = t.memory[key]; found || t.disk == nil {
		return value, found, nil
	}
	err = t.disk.View(func(tx *bbolt.Tx) error {
		data := tx.Bucket(bucket).Get([]byte(key))
		if found = data != nil; !found {
			return nil
		}
		return json.Unmarshal(data, &value)
	})
	return value, found, nofollow.Wrap("temporary file", err)
}

func (t *table[V]) put(key string, value V) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.used >= cmp.Or(t.limit, tableBytes) {
		if err := t.spill(); err != nil {
			return nofollow.Wrap("temporary file (set TMPDIR to move it)", err)
		}
	}
	if t.memory == nil {
		t.memory = map[string]V{}
	}
	t.drop(key)
	t.memory[key] = value
	t.used += recordOverhead + value.size()
	return nil
}

// forget frees the memory of a record. If an earlier value has moved to the file, get finds that again.
func (t *table[V]) forget(key string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.drop(key)
}

func (t *table[V]) drop(key string) {
	if value, found := t.memory[key]; found {
		t.used -= recordOverhead + value.size()
		delete(t.memory, key)
	}
}

// each visits all records. For a key that was put twice, it may also visit the earlier value.
func (t *table[V]) each(visit func(V)) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, value := range t.memory {
		visit(value)
	}
	if t.disk == nil {
		return nil
	}
	return nofollow.Wrap("temporary file", t.disk.View(func(tx *bbolt.Tx) error {
		return tx.Bucket(bucket).ForEach(func(_, data []byte) error {
			var value V
			err := json.Unmarshal(data, &value)
			if err == nil {
				visit(value)
			}
			return err
		})
	}))
}

func (t *table[V]) spill() error {
	if t.disk == nil {
		if err := t.openDisk(); err != nil {
			return err
		}
	}
	for keys := range slices.Chunk(slices.Sorted(maps.Keys(t.memory)), spillBatch) {
		err := t.disk.Update(func(tx *bbolt.Tx) error {
			for _, key := range keys {
				data, err := json.Marshal(t.memory[key])
				if err == nil {
					err = tx.Bucket(bucket).Put([]byte(key), data)
				}
				if err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
		for _, key := range keys {
			t.drop(key)
		}
	}
	return nil
}

func (t *table[V]) openDisk() error {
	f, err := os.CreateTemp(cmp.Or(os.Getenv("TMPDIR"), "/var/tmp"), "capstan-copy.") // /tmp is often memory
	if err != nil {
		return err
	}
	if err := os.Remove(f.Name()); err != nil {
		return errors.Join(err, f.Close())
	}
	db, err := bbolt.Open(f.Name(), 0, &bbolt.Options{NoSync: true, NoGrowSync: true, NoFreelistSync: true,
		FreelistType: bbolt.FreelistMapType, OpenFile: func(string, int, os.FileMode) (*os.File, error) { return f, nil }})
	if err != nil {
		return err
	}
	if err := db.Update(func(tx *bbolt.Tx) error { _, err := tx.CreateBucket(bucket); return err }); err != nil {
		return errors.Join(err, db.Close())
	}
	t.disk = db
	return nil
}

func (t *table[V]) close() error {
	t.memory = nil
	if t.disk == nil {
		return nil
	}
	return t.disk.Close()
}
