package repair

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/fsck/walk"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/mount"
	"github.com/capstan-fs/capstan/internal/base/lostdata"
	"github.com/capstan-fs/capstan/wire"
)

// acceptGuesses has the ranks serve the guessed files that walk.AcceptDamage has left.
func acceptGuesses(ctx context.Context, e *connect.Env, done *walk.Accepted) (err error) {
	acceptable := func(h walk.Hurt) bool { return h.Cause == walk.CauseGuessed && h.In != "snapshot" && h.Path != "" }
	if !slices.ContainsFunc(done.Left, acceptable) {
		return nil
	}
	cl, mons, err := mount.DialClient(ctx, e, "damage accept")
	if err != nil {
		return fmt.Errorf("only a running rank can accept a guessed file: %w", err)
	}
	defer mons.Close()
	defer func() { err = errors.Join(err, cl.Close(ctx)) }()
	root := &client.Caller{Cancel: ctx.Done(), Killed: func(uint32) bool { return true }}
	for _, h := range done.Left {
		if !acceptable(h) {
			continue
		}
		if err := acceptGuess(cl, root, h); err != nil {
			return fmt.Errorf("accept %q: %w", h.Path, err)
		}
		done.Unlisted = append(done.Unlisted, h)
	}
	done.Left = slices.DeleteFunc(done.Left, acceptable)
	return nil
}

func acceptGuess(cl *client.Client, k *client.Caller, h walk.Hurt) error {
	ino := wire.RootIno
	for name := range strings.SplitSeq(h.Path[1:], "/") {
		entry, err := cl.Lookup(k, ino, name)
		if err != nil {
			return err
		}
		defer cl.Forget(entry.Ino, 1)
		ino = entry.Ino
	}
	if ino != h.Ino {
		return errors.New("another file has taken its name")
	}
	err := cl.Removexattr(k, ino, lostdata.GuessedXattr)
	if errors.Is(err, syscall.ENODATA) { // it was accepted under another of its names
		return nil
	}
	return err
}
