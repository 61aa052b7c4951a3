package churn

import (
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/internal/differ"
	"github.com/capstan-fs/capstan/integration/internal/filetree"
	"github.com/capstan-fs/capstan/integration/internal/site"
)

// batchClients is how many of the first clients have the option batch. The next is of an earlier release.
const batchClients = 2

// batchRead reads all of a home in one batch, also on a mount that is being taken over. The model is read
// with open and pread, by the same user.
func batchRead(t *turn) error {
	isVictim := func(c *site.Client) bool { return c == t.harm.Victim }
	t = t.as(t.uid, pick(t.rng, slices.DeleteFunc(slices.Clone(t.cluster.Clients[:batchClients]), isVictim)...))
	paths := append(t.home.tree.Paths(func(e filetree.Entry) bool { return !e.IsSymlink() }), "absent")
	t.rng.Shuffle(len(paths), func(i, j int) { paths[i], paths[j] = paths[j], paths[i] })
	s := differ.Step{Op: "batch", Path: t.inHome("."), Arg: strings.Join(paths, " "), Len: -1}
	if t.oneIn(2) {
		s.Off, s.Len = t.span()
	}
	got, err := t.do(s)
	if err != nil {
		return err
	}
	onModel := s
	onModel.Op, onModel.Path = "reads", t.home.model
	want, err := t.execute(onModel)
	closedHome := strings.Count(want.Text, "=EACCES") == len(paths)
	switch {
	case err != nil:
		return err
	case closedHome && got.Errno == unix.EACCES:
		return errSkipped
	case got.String() != want.String():
		return t.report(finding{rule: sameResult, step: s, text: fmt.Sprintf("got %v, want %v", got, want)})
	case got.Count == 0:
		return t.report(finding{rule: sameResult, step: s, text: "the mount has declined every item"})
	}
	return nil
}
