package snapdiff

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/internal/testkit/clustertest"
	"github.com/capstan-fs/capstan/internal/testkit/treetest"
)

func TestChangesLeadFromOneSnapshotToTheOther(t *testing.T) {
	for seed := range uint64(2) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			dir, rng := clustertest.Dir(t), rand.New(rand.NewPCG(seed, 0))
			var snapshots []string
			for round := range 3 {
				changeAtRandom(t, rng, dir)
				snapshots = append(snapshots, clustertest.Snapshot(t, dir, fmt.Sprint(round)))
			}
			for _, pair := range [][2]int{{0, 1}, {1, 2}, {0, 2}, {2, 0}} {
				for _, o := range []Options{{}, {memory: 1}, {memory: 5 * itemBytes}} {
					from, to := snapshots[pair[0]], snapshots[pair[1]]
					changes, err := paths(t.Context(), from, to, o)
					treetest.Must(t, err)
					checkChanges(t, from, to, changes)
				}
			}
		})
	}
}

func changeAtRandom(t *testing.T, rng *rand.Rand, root string) {
	for step := range 25 {
		dirs, regular := []string{root}, []string(nil)
		treetest.Must(t, filepath.WalkDir(root, func(name string, e fs.DirEntry, err error) error {
			if err == nil && e.IsDir() {
				dirs = append(dirs, name)
			} else if err == nil {
				regular = append(regular, name)
			}
			return err
		}))
		pick := func(list []string) string { return list[rng.IntN(len(list))] }
		dir, fresh := pick(dirs), fmt.Sprintf("%s/%x", pick(dirs), rng.Uint32())
		data, offset := strings.Repeat(fmt.Sprint(step), 1+rng.IntN(3000)), rng.Int64N(2)*rng.Int64N(200_000)
		var err error
		switch op := rng.IntN(12); {
		case op < 2 || len(regular) == 0:
			err = writeAt(fresh, data, offset)
		case op < 4:
			err = os.Mkdir(fresh, 0o755)
		case op < 6:
			err = writeAt(pick(regular), data, offset)
		case op == 6:
			err = os.Truncate(pick(regular), offset)
		case op == 7:
			err = os.Link(pick(regular), fresh)
		case op == 8:
			err = os.Rename(pick(regular), pick(append(regular, fresh, fresh)))
		case op == 9 && dir != root:
			err = os.RemoveAll(dir)
		case !strings.HasPrefix(fresh, dir+"/"):
			err = os.Rename(dir, fresh)
		}
		treetest.Must(t, err)
	}
}

func writeAt(name, data string, offset int64) error {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteAt([]byte(data), offset)
	return errors.Join(err, f.Close())
}

// isDir stands for a directory in the result of readAll. No file of the tests has this data.
const isDir = "directory"

func readAll(t *testing.T, root string) map[string]string {
	tree := map[string]string{}
	treetest.Must(t, fs.WalkDir(os.DirFS(root), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			tree[name] = isDir
			return err
		}
		data, err := os.ReadFile(root + "/" + name)
		tree[name] = string(data)
		return err
	}))
	return tree
}

// checkChanges applies changes to all that the first snapshot holds, and compares the result with the
// second. From that it takes only the added entries and the reported ranges.
func checkChanges(t *testing.T, from, to string, changes []Change) {
	t.Helper()
	old, want := readAll(t, from), readAll(t, to)
	got := applyNames(old, changes)
	for _, c := range changes {
		switch {
		case c.Kind == Added:
			got[c.Path] = want[c.Path]
		case c.Kind != Removed && !c.Dir:
			data := make([]byte, len(want[c.Path]))
			copy(data, old[c.OldPath])
			for _, r := range c.Ranges {
				copy(data[r.Offset:r.End], want[c.Path][r.Offset:])
			}
			got[c.Path] = string(data)
		}
	}
	if !maps.Equal(got, want) {
		t.Errorf("from %s to %s, the changes %+v\nlead to %.12q,\nwant %.12q", from, to, changes, got, want)
	}
}

// applyNames returns what removals and renames leave of a tree. An entry follows its directory.
func applyNames(old map[string]string, changes []Change) map[string]string {
	newPaths := map[string]string{".": "."} // empty if it was removed
	for _, c := range changes {
		switch c.Kind {
		case Removed:
			newPaths[c.Path] = ""
		case Renamed:
			newPaths[c.From] = c.Path
		}
	}
	tree := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(old)) {
		if _, changed := newPaths[name]; !changed {
			newPaths[name] = path.Join(newPaths[path.Dir(name)], path.Base(name))
		}
		if newPaths[name] != "" {
			tree[newPaths[name]] = old[name]
		}
	}
	return tree
}
