package fsbench

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// The tree workloads use one thread, as cp, grep and rm do.

type treeEntry struct {
	path string
	dir  bool
	data []byte
}

// loadTrees reads the source trees into memory, with their paths below the scratch directory.
func (b *bench) loadTrees() ([]treeEntry, error) {
	entries := []treeEntry{{path: b.a + "/tree", dir: true}}
	for i, root := range strings.Split(b.trees, ",") {
		source := os.DirFS(root)
		err := fs.WalkDir(source, ".", func(name string, d fs.DirEntry, err error) error {
			if err != nil || !d.IsDir() && !d.Type().IsRegular() {
				return err
			}
			e := treeEntry{path: filepath.Join(b.a, "tree", strconv.Itoa(i), name), dir: d.IsDir()}
			if !e.dir {
				e.data, err = fs.ReadFile(source, name)
			}
			entries = append(entries, e)
			return err
		})
		if err != nil {
			return nil, &fs.PathError{Op: "load", Path: root, Err: err}
		}
	}
	return entries, nil
}

func (b *bench) copyTree() (result, error) {
	entries, err := b.loadTrees()
	if err != nil {
		return result{}, err
	}
	return b.measure(1, func(w *worker) error {
		err := w.repeat(len(entries), func(i int) error {
			e := entries[i]
			if e.dir {
				return mkdir(e.path)
			}
			return withFile(e.path, createNew, func(fd int) error { return write(fd, e.data) })
		})
		return errors.Join(err, syncfs(b.a))
	})
}

func (b *bench) readTree() (result, error) {
	read := func(path string) error {
		_, err := os.ReadFile(path)
		return err
	}
	return b.measure(1, func(w *worker) error { return w.walk(b.a+"/tree", read, nil) })
}

func (b *bench) removeTree() (result, error) {
	return b.measure(1, func(w *worker) error { return w.walk(b.a+"/tree", unlink, rmdir) })
}

// walk times onFile for each file, and onDir, unless nil, for each directory after its contents.
func (w *worker) walk(dir string, onFile, onDir func(path string) error) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if path := dir + "/" + e.Name(); e.IsDir() {
			err = w.walk(path, onFile, onDir)
		} else {
			err = w.do(func() error { return onFile(path) })
		}
		if err != nil || w.capped {
			return err
		}
	}
	if onDir == nil {
		return nil
	}
	return w.do(func() error { return onDir(dir) })
}
