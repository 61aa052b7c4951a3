package snapsync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/cmd/capstan/internal/treecopy"
	"github.com/capstan-fs/capstan/internal/app/extras"
	"github.com/capstan-fs/capstan/internal/app/snapclone"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/nofollow"
	"github.com/capstan-fs/capstan/internal/base/ownrecords"
	"github.com/capstan-fs/capstan/wire"
)

// ErrLeftOut comes with a clone that is there, but not whole.
var ErrLeftOut = errors.New("the clone lacks quotas, layouts or flags")

// Clone makes the new directory target from one in a snapshot. It works under a temporary name.
func Clone(ctx context.Context, s *vfs.Session, source, target string) (totals snapclone.Totals, _ error) {
	at, err := locate(source)
	if err != nil {
		return totals, err
	}
	defer at.close()
	root, err := at.openSource()
	if err != nil {
		return totals, err
	}
	defer root.Close()
	if s.Squashed && root.Uid != s.Creds.UID { // the clone would act as that owner
		return totals, fmt.Errorf("%q belongs to user %d, and a key that squashes root clones only the caller's own directories: "+
			"use `capstan copy`, or a key without --root-squash", source, root.Uid)
	}
	from, err := find(ctx, s, at.liveDir, append([]string{wire.SnapDirName, at.name}, at.below...)...)
	if err != nil || !client.InSnapshot(from) {
		return totals, cmp.Or(err, fmt.Errorf("%q is no longer in a snapshot", source))
	}
	above, name := splitLast(target)
	parent, err := openLive(cmp.Or(above, "."))
	if err != nil {
		return totals, err
	}
	defer parent.close()
	if _, err := parent.StatEntry(cmp.Or(name, ".")); !errors.Is(err, unix.ENOENT) {
		return totals, cmp.Or(err, fmt.Errorf("%q exists: name a new directory", target))
	}
	if err := refuseRecords(parent.node, name); err != nil {
		return totals, fmt.Errorf("clone to %q: %w", target, err)
	}
	if _, err := find(ctx, s, parent); err != nil {
		return totals, err
	}
	made, totals, err := cloneInto(ctx, s, from, parent, name)
	if err != nil {
		return totals, fmt.Errorf("clone to %q: %w", target, err)
	}
	defer made.Close()
	flags, _, err := extras.Flags(root)
	if err == nil && flags != 0 {
		err = made.SetFlags(flags)
	}
	if err != nil {
		totals.LeftOut++
		totals.WhyLeftOut = err.Error()
	}
	switch err := parent.Fsync(); {
	case err != nil:
		return totals, err
	case totals.SettingsHidden:
		return totals, fmt.Errorf("%w: %w", ErrLeftOut, extras.ErrNotShown)
	case totals.LeftOut == 0:
		return totals, nil
	}
	return totals, fmt.Errorf("%w in %d places, for example because of this: %s", ErrLeftOut, totals.LeftOut, totals.WhyLeftOut)
}

var errExchanged = errors.New("another program has exchanged the new directory")

func cloneInto(ctx context.Context, s *vfs.Session, from wire.Ino, parent *liveDir, name string) (_ *node, totals snapclone.Totals, _ error) {
	partial := fmt.Sprint(".partial-clone-", rand.Uint32())
	if err := nofollow.Call("mkdir", func() error { return unix.Mkdirat(parent.FD, partial, 0o700) }); err != nil {
		return nil, totals, err
	}
	n, err := parent.Descend([]string{partial})
	if err != nil {
		return nil, totals, err
	}
	inPlace := func() bool {
		st, err := parent.StatEntry(partial)
		return err == nil && st.Ino == n.Ino
	}
	// The parent's owner could have put somebody else's directory here, which the clone would hand over.
	if entries, _, _ := n.GetXattr("ceph.dir.entries"); entries != "0" {
		n.Close()
		return nil, totals, errExchanged
	}
	to, err := find(ctx, s, &liveDir{node: n, path: filepath.Join(parent.path, partial)})
	if err == nil {
		totals, err = snapclone.Tree(ctx, s.Client, from, to)
	}
	if err == nil && !inPlace() {
		err = errExchanged
	}
	if err == nil {
		err = nofollow.Call("rename", func() error { return unix.Renameat2(parent.FD, partial, parent.FD, name, unix.RENAME_NOREPLACE) })
	}
	if err == nil {
		return n, totals, nil
	}
	if inPlace() {
		err = errors.Join(err, treecopy.Remove(context.WithoutCancel(ctx), parent.node, partial))
	}
	n.Close()
	return nil, totals, err
}

// find looks for a directory of a mount in the session, and then for the names below it.
func find(ctx context.Context, s *vfs.Session, dir *liveDir, names ...string) (wire.Ino, error) {
	cluster, err := dir.cluster()
	if err != nil {
		return 0, err
	}
	if cluster != s.Cluster().String() {
		return 0, fmt.Errorf("%q is in the cluster %s, but the configuration is for %v", dir.path, cluster, s.Cluster())
	}
	if err := dir.Fsync(); err != nil { // no rank may know of it yet
		return 0, nofollow.Wrap(dir.path, err)
	}
	k := &client.Caller{Cancel: ctx.Done()}
	e, err := s.Client.Lookup(k, wire.Ino(dir.Ino), ".")
	for i := 0; i < len(names) && err == nil; i++ {
		e, err = s.Client.Lookup(k, e.Ino, names[i])
	}
	if err != nil || e.Attr.Mode&unix.S_IFMT != unix.S_IFDIR {
		path := filepath.Join(dir.path, filepath.Join(names...))
		return 0, fmt.Errorf("open %q with the configuration's key: %w", path, cmp.Or(err, error(unix.ENOTDIR)))
	}
	return e.Ino, nil
}

// refuseRecords fails if a new entry of dir would be among Capstan's own records.
func refuseRecords(dir *node, name string) error {
	tree, err := treecopy.TreeAround(dir)
	if err == nil && (tree != "" || wire.Ino(dir.Ino) == wire.RootIno && ownrecords.InTree(name)) {
		return ownrecords.ErrReserved
	}
	return err
}
