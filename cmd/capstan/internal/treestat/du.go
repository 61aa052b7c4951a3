package treestat

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/base/treewalk"
)

// MaxRows limits Du.Rows.
const MaxRows = 1 << 20

// Usage is that of a file, or of a directory with all below it.
type Usage struct {
	Path      string `json:"path"`
	Directory bool   `json:"directory"`
	Bytes     uint64 `json:"bytes"` // by the sizes of files and symbolic links, as quotas count them
	Files     uint64 `json:"files"` // all but directories; a hard-linked file counts once
}

// Largest is the result of Du.
type Largest struct {
	Total Usage   `json:"total"`
	Rows  []Usage `json:"rows"`
	More  bool    `json:"more"` // smaller ones were left out
}

// Du lists the largest directories.
type Du struct {
	Depth   int // 1: the subdirectories
	Rows    int
	All     bool // also files
	ByFiles bool // instead of bytes
	OnError func(path string, err error)

	mu    sync.Mutex
	rows  []Usage // at most twice as many as wanted
	floor uint64  // so many rows are at least as large, that a smaller one is not needed
	more  bool
}

// Run goes on after an entry that it cannot read, and then returns the rest with an error. Of several
// paths, each is a row, and their sum is the total.
func (du *Du) Run(ctx context.Context, paths ...string) (*Largest, error) {
	total := Usage{Path: "total"}
	var failures []error
	for _, path := range paths {
		u, err := du.runOne(ctx, path)
		failures = append(failures, err)
		switch {
		case ctx.Err() != nil, u.Path == "" && len(paths) == 1:
			return nil, cmp.Or(err, ctx.Err())
		case len(paths) == 1:
			total = u
		case u.Path != "":
			du.add(u)
			total.Bytes += u.Bytes
			total.Files += u.Files
		}
	}
	du.trim()
	return &Largest{Total: total, Rows: append([]Usage{}, du.rows...), More: du.more}, errors.Join(failures...)
}

// runOne adds the rows below a path. It returns the path's own usage, or the zero value.
func (du *Du) runOne(ctx context.Context, path string) (Usage, error) {
	top, err := openTop(path)
	if err != nil {
		if file, statErr := os.Lstat(path); statErr == nil && !file.IsDir() {
			return Usage{Path: path, Bytes: uint64(file.Size()), Files: 1}, nil
		}
		return Usage{}, err
	}
	total, err := usageOf(top, "")
	if err == nil && du.Depth > 0 && du.hasRows(top, "") {
		return total, (&walk{visit: du.visit, onError: du.OnError}).run(ctx, top)
	}
	top.Close()
	switch {
	case errors.Is(err, unix.ENODATA) || errors.Is(err, unix.EOPNOTSUPP):
		return Usage{}, fmt.Errorf("%q %w", path, localmount.ErrNotOnMount)
	case err != nil:
		return Usage{}, fmt.Errorf("%q: %w", path, err)
	}
	return total, nil
}

func usageOf(d *directory, name string) (u Usage, err error) {
	u = Usage{Path: d.pathOf(name), Directory: true}
	if u.Bytes, err = d.number(name, "ceph.dir.rbytes"); err == nil {
		u.Files, err = d.number(name, "ceph.dir.rfiles")
	}
	return u, err
}

// hasRows saves the listing of a directory that has only files.
func (du *Du) hasRows(d *directory, name string) bool { return du.All || hasSubdirs(d, name) }

func hasSubdirs(d *directory, name string) bool {
	n, err := d.number(name, "ceph.dir.subdirs")
	return err != nil || n > 0
}

func (du *Du) visit(d *directory, e treewalk.Entry) (enter bool, _ error) {
	if e.Kind != unix.S_IFDIR && !du.All {
		return false, nil
	}
	st, err := d.StatEntry(e.Name)
	switch {
	case err != nil || st.Dev != d.Dev:
		return false, err
	case e.Kind != unix.S_IFDIR:
		du.add(Usage{Path: d.pathOf(e.Name), Bytes: uint64(st.Size), Files: 1})
		return false, nil
	}
	u, err := usageOf(d, e.Name)
	if err != nil {
		return false, err
	}
	// Nothing in a directory is larger than it.
	return du.add(u) && d.depth+1 < du.Depth && du.hasRows(d, e.Name), nil
}

func (du *Du) measure(u Usage) uint64 {
	if du.ByFiles {
		return u.Files
	}
	return u.Bytes
}

// add reports whether the row may be among the largest.
func (du *Du) add(u Usage) bool {
	du.mu.Lock()
	defer du.mu.Unlock()
	if du.measure(u) < du.floor {
		return false
	}
	du.rows = append(du.rows, u)
	if len(du.rows) == 2*du.Rows {
		du.trim()
	}
	return true
}

func (du *Du) trim() {
	slices.SortFunc(du.rows, func(a, b Usage) int {
		return cmp.Or(cmp.Compare(du.measure(b), du.measure(a)), cmp.Compare(a.Path, b.Path))
	})
	if len(du.rows) > du.Rows {
		du.rows, du.more = du.rows[:du.Rows], true
		du.floor = du.measure(du.rows[du.Rows-1])
	}
}
