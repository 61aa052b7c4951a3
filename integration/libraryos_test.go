package integration

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/capstanfs"
	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/internal/oslike"
	"github.com/capstan-fs/capstan/integration/leash"
	"github.com/capstan-fs/capstan/internal/testkit/seeds"
)

const libraryUser, libraryGroup, strangeGroup = 1000, 1001, 1002

// asEffectiveUser changes the ids of the whole process, as the library reads them.
func asEffectiveUser(t *testing.T, uid int, run func()) {
	groups, err := syscall.Getgroups()
	must(t, err)
	must(t, syscall.Setgroups([]int{libraryGroup}))
	must(t, syscall.Setegid(uid))
	must(t, syscall.Seteuid(uid))
	defer func() {
		must(t, syscall.Seteuid(0))
		must(t, syscall.Setegid(0))
		must(t, syscall.Setgroups(groups))
	}()
	run()
}

// Root and another user take turns, each with a session of its own. CAPSTAN_LIBRARY_SEEDS sets the
// number of programs.
func TestLibraryMatchesOS(t *testing.T) {
	c := harness.Up(t)
	admin := connectLibrary(t, capstanfs.Options{Conf: c.Conf()})
	text, err := os.ReadFile(c.Conf())
	must(t, err)
	conf, err := os.CreateTemp("", "capstan.conf")
	must(t, err)
	t.Cleanup(func() { must(t, os.Remove(conf.Name())) })
	must(t, conf.Chmod(0o644))
	must(t, conf.Close())
	must(t, os.WriteFile(conf.Name(), text, 0))
	count := 6
	if text := os.Getenv("CAPSTAN_LIBRARY_SEEDS"); text != "" {
		count, err = strconv.Atoi(text)
		must(t, err)
	}
	first := seeds.First(t)
	for seed := first; seed < first+uint64(count); seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			root, dir := fmt.Sprint("/", seed), leash.Dir(t, "oracle")
			must(t, admin.Mkdir(root, 0))
			must(t, admin.Chmod(root, 0o777))
			must(t, os.Chmod(dir, 0o777))
			compareWithOS(t, rand.New(rand.NewPCG(seed, 0)), capstanfs.Options{Conf: conf.Name(), Root: root}, dir)
		})
	}
}

// differsOnOldKernel reports whether this kernel is no oracle for a step. The library follows current
// ones. Debian's Linux 6.1 resolves the path before it checks an xattr's name and flags, and lets users
// change security xattrs.
func differsOnOldKernel(s oslike.Step) bool {
	if _, err := syscall.Getxattr("/dev/null/x", "", nil); !errors.Is(err, syscall.ENOTDIR) {
		return false
	}
	const createOrReplace = 3
	return strings.HasSuffix(s.Kind, "xattr") && s.Xattr == "" || s.Kind == "setxattr" && s.Whence&^createOrReplace != 0 ||
		(s.Kind == "setxattr" || s.Kind == "removexattr") && strings.HasPrefix(s.Xattr, "security.") && os.Geteuid() != 0
}

func compareWithOS(t *testing.T, r *rand.Rand, o capstanfs.Options, dir string) {
	jail, err := oslike.NewJail(dir)
	must(t, err)
	defer jail.Close()
	users := [2]struct {
		library      *oslike.System
		ours, theirs oslike.Files
	}{}
	for i := range users {
		asEffectiveUser(t, i*libraryUser, func() { users[i].library = oslike.Library(connectLibrary(t, o)) })
	}
	for turn := range 40 {
		u := &users[turn%2]
		asEffectiveUser(t, turn%2*libraryUser, func() {
			for range 20 {
				step := oslike.NewStep(r, libraryUser, libraryGroup, strangeGroup)
				if differsOnOldKernel(step) {
					continue
				}
				want := jail.Run(func(sys *oslike.System) string { return step.Run(sys, &u.theirs) })
				if got := step.Run(u.library, &u.ours); got != want {
					t.Fatalf("uid %d: %.300q\nlibrary: %.300q\n     os: %.300q", os.Geteuid(), fmt.Sprintf("%+v", step), got, want)
				}
			}
		})
		want := jail.Run(func(sys *oslike.System) string { return oslike.Tree(sys, "") })
		if got := oslike.Tree(users[0].library, ""); got != want {
			t.Fatalf("after turn %d, library:\n%s\nos:\n%s", turn, got, want)
		}
	}
}
