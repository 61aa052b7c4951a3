package fsbench

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

func (b *bench) workerDir(name string, id int) string { return fmt.Sprintf("%s/%s%d", b.a, name, id) }

// makeWorkerDirs does not create parents: if the mount is gone, the workload must fail rather than
// measure the file system beneath it.
func (b *bench) makeWorkerDirs(name string) error {
	for id := range b.workers {
		if err := mkdir(b.workerDir(name, id)); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	return nil
}

// populate has each worker create n paths in a directory of its own, and returns them.
func (b *bench) populate(name string, n int, create func(path string) error) (result, [][]string, error) {
	if err := b.makeWorkerDirs(name); err != nil {
		return result{}, nil, err
	}
	paths := make([][]string, b.workers)
	res, err := b.measure(b.workers, func(w *worker) error {
		dir := b.workerDir(name, w.id)
		return w.repeat(n, func(i int) error {
			paths[w.id] = append(paths[w.id], fmt.Sprintf("%s/f%06d", dir, i))
			return create(paths[w.id][i])
		})
	})
	return res, paths, err
}

// passes applies op to each worker's paths, again and again until span has passed.
func (b *bench) passes(paths [][]string, span time.Duration, op func(path string) error) (result, error) {
	return b.measure(b.workers, func(w *worker) error {
		for start, own := time.Now(), paths[w.id]; ; {
			err := w.repeat(len(own), func(i int) error { return op(own[i]) })
			if err != nil || w.capped || time.Since(start) >= span {
				return err
			}
		}
	})
}

func (b *bench) each(paths [][]string, op func(path string) error) (result, error) {
	return b.passes(paths, 0, op)
}

// warm discards the first pass.
func (b *bench) warm(paths [][]string, op func(path string) error) (result, error) {
	if res, err := b.each(paths, op); err != nil {
		return res, err
	}
	return b.passes(paths, time.Second, op)
}

func (b *bench) createEmpty() (res result, err error) {
	res, b.empty, err = b.populate("empty", b.count, touch)
	return res, err
}

func (b *bench) createDirs() (res result, err error) {
	res, b.dirs, err = b.populate("dirs", b.count, mkdir)
	return res, err
}

// listLong does what ls -l does.
func (b *bench) listLong() (result, error) {
	return b.measure(b.workers, func(w *worker) error {
		dir := b.workerDir("empty", w.id)
		entries, err := os.ReadDir(dir)
		if err != nil {
			return err
		}
		if len(entries) != len(b.empty[w.id]) {
			return fmt.Errorf("%s lists %d entries, want %d", dir, len(entries), len(b.empty[w.id]))
		}
		return w.repeat(len(entries), func(i int) error { return lstat(dir + "/" + entries[i].Name()) })
	})
}

func (b *bench) renameInto(name string) (result, error) {
	if err := b.makeWorkerDirs(name); err != nil {
		return result{}, err
	}
	return b.measure(b.workers, func(w *worker) error {
		dir, paths := b.workerDir(name, w.id), b.empty[w.id]
		return w.repeat(len(paths), func(i int) error {
			old := paths[i]
			paths[i] = dir + "/r" + filepath.Base(old)
			return rename(old, paths[i])
		})
	})
}

// sharedCreate has the workers create files in one directory, half of them through each mount.
func (b *bench) sharedCreate() (result, error) {
	dir, err := b.share("shared", mkdir)
	if err != nil {
		return result{}, err
	}
	res, err := b.measure(b.workers, func(w *worker) error {
		return w.repeat(b.count, func(i int) error { return touch(fmt.Sprintf("%s/p%d.%06d", dir[w.id%2], w.id, i)) })
	})
	if err != nil {
		return res, err
	}
	entries, err := os.ReadDir(dir[0])
	res.Violations = max(res.Ops-len(entries), len(entries)-res.Ops)
	return res, err
}
