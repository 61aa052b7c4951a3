package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/capstan-fs/capstan/internal/adminc"
)

// AskInode asks the metadata ranks for "caps" or "locks" of an inode, given as InodeOf says it. Each rank
// knows those that it owns, so that one answers; what is being handed over just now may be known to none.
func AskInode(ctx context.Context, c *adminc.Client, what, inode string) (json.RawMessage, error) {
	ranks, silent, err := Subtrees(ctx, c)
	if err != nil {
		return nil, err
	}
	if strings.HasPrefix(inode, "/") {
		ranks, inode = belowSubtree(ranks, inode)
	}
	var errs []error
	for _, r := range ranks {
		v, err := c.Call(ctx, r.Daemon, what, inode)
		if err == nil {
			return v, nil
		}
		errs = append(errs, fmt.Errorf("rank %d: %w", r.Rank, err))
	}
	return nil, errors.Join(append(errs, silent...)...)
}

// InodeNumber is InodeOf, with a path in the volume resolved by the rank that owns it.
func InodeNumber(ctx context.Context, c *adminc.Client, what string) (string, error) {
	inode, err := InodeOf(ctx, c, what)
	if err != nil || !strings.HasPrefix(inode, "/") {
		return inode, err
	}
	v, err := AskInode(ctx, c, "caps", inode)
	if err != nil {
		return "", err
	}
	var found struct{ Ino string }
	err = json.Unmarshal(v, &found)
	return found.Ino, err
}

// belowSubtree finds the rank that owns a path of the volume: the one with the longest subtree above
// it. It knows the path by the subtree's number and what is below.
func belowSubtree(ranks []RankSubtrees, path string) ([]RankSubtrees, string) {
	best, in, owner := -1, path, ranks
	for i, r := range ranks {
		for _, s := range r.Subtrees {
			top := strings.TrimSuffix(s.Path, "/")
			if rest, ok := strings.CutPrefix(path, top); ok && len(top) > best && (rest == "" || rest[0] == '/') {
				best, in, owner = len(top), s.Ino+rest, ranks[i:i+1]
			}
		}
	}
	return owner, in
}
