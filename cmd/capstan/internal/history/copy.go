package history

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/treecopy"
	"github.com/capstan-fs/capstan/internal/base/nofollow"
	"github.com/capstan-fs/capstan/wire"
)

// stagingPrefix begins the name of a directory in which copies are made. They get their names only when they
// are whole and durable, because another run would take a partial file for one that is not missing.
const stagingPrefix = ".capstan-undelete."

// copyMissing copies some entries of a directory in a snapshot.
func (r *run) copyMissing(past *node, into *target, names []string) {
	stagingName := stagingPrefix + rand.Text()
	staging, err := makeStaging(into, stagingName)
	if err != nil {
		for _, name := range names {
			r.check(filepath.Join(into.path, name), err)
		}
		return
	}
	defer staging.Close()
	cp := r.newCopy(past, staging, into.path, names)
	err = cp.Run(r.ctx)
	r.result.Bytes += cp.Totals().Bytes
	r.result.LinksNotKept += cp.LinkedOutside
	r.result.OwnersNotKept += cp.Totals().OwnersNotKept
	r.result.SettingsHidden = r.result.SettingsHidden || cp.Totals().SettingsHidden
	if err != nil && !errors.Is(err, treecopy.ErrIncomplete) { // an incomplete copy has only whole files
		r.check(into.path, err)
		names = nil
	}
	for _, name := range names {
		r.check(filepath.Join(into.path, name), markVolume(past, staging, into, name))
		r.check(filepath.Join(into.path, name), r.publish(staging, into, name))
	}
	r.check(filepath.Join(into.path, stagingName), removeStaging(into.dir, stagingName))
	if err := into.dir.Fsync(); !errors.Is(err, unix.EACCES) { // one that cannot be read cannot be synced
		r.check(into.path, err)
	}
}

func makeStaging(into *target, name string) (*node, error) {
	if err := into.open(); err != nil {
		return nil, err
	}
	if err := nofollow.Call("mkdir", func() error { return unix.Mkdirat(into.dir.FD, name, unix.S_IRWXU) }); err != nil {
		return nil, err
	}
	return into.dir.Descend([]string{name})
}

func (r *run) newCopy(past, staging *node, livePath string, names []string) *treecopy.Copy {
	// What was deleted had no flags by then, and they would forbid the rename.
	skipped := []string{wire.InodeFlagsXattr}
	if os.Geteuid() != 0 {
		skipped = append(skipped, wire.QuotaXattrs+"*")
	}
	skips := func(path string, src *node) (bool, error) {
		below := nofollow.Names(path)
		shared := min(len(below), len(r.only))
		switch {
		case !slices.Equal(below[:shared], r.only[:shared]):
			return true, nil
		case len(below) <= max(1, len(r.only)): // it was judged before, or lies on the way
			return false, nil
		}
		return r.skips(src, filepath.Join(livePath, path))
	}
	return &treecopy.Copy{Source: "the snapshot", Destination: livePath, SourceDir: past, DestinationDir: staging,
		Jobs: r.Jobs, SkipXattrs: skipped, Pick: &treecopy.Pick{Names: names, Skips: skips},
		OnFailure:        func(path string, err error) { r.check(filepath.Join(livePath, path), err) },
		OnGatewayLeftOut: func(path string) { r.reportGateway(filepath.Join(livePath, path)) }}
}

func (r *run) reportGateway(path string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.OnGatewayLeftOut != nil {
		r.OnGatewayLeftOut(path)
	}
}

// publish gives a copy its name, if it was made.
func (r *run) publish(staging *node, into *target, name string) error {
	n, err := ignoreAbsent(staging.Open(name, unix.O_PATH))
	if n == nil {
		return err
	}
	defer n.Close()
	perm, isDir := n.Perm(), n.Kind() == unix.S_IFDIR
	readOnly := isDir && perm&unix.S_IWUSR == 0 // moving a directory writes its ".."
	if readOnly {
		if err := n.Chmod(perm | unix.S_IWUSR); err != nil {
			return err
		}
	}
	err = nofollow.Call("rename", func() error { return unix.Renameat2(staging.FD, name, into.dir.FD, name, unix.RENAME_NOREPLACE) })
	if errors.Is(err, unix.EEXIST) {
		return fmt.Errorf("%w, and nothing is replaced", unix.EEXIST)
	} else if err != nil {
		return err
	}
	r.report(Item{Restored, filepath.Join(into.path, name), isDir})
	if readOnly {
		return n.Chmod(perm)
	}
	return nil
}

func removeStaging(parent *node, name string) error {
	if parent.Rmdir(name) == nil {
		return nil
	}
	root, err := os.OpenRoot(parent.ProcPath())
	if err != nil {
		return err
	}
	return errors.Join(root.RemoveAll(name), root.Close())
}
