package repair

import (
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// No MDS runs here.
func TestDamagedObjectsGetPaths(t *testing.T) {
	pt := newFixture(t)
	data := func(name string) health.Damage {
		return health.Damage{PG: "2.0", Object: wire.DataObject(2, pt.ino[name], 3).Name}
	}
	list := []health.Damage{data("g"), data("hard"), {PG: "1.0", Object: mds.DirObjectName(pt.ino["sub"])}, data("gone"), {PG: "1.0", Object: "journal.0.head"}}
	list = append(list, slices.Repeat([]health.Damage{data("f")}, maxPaths)...)
	FindPaths(t.Context(), pt.l.Env, list)
	for i, want := range []string{"/d/sub/g", "/hard", "/d/sub", "its file was removed", "it belongs to no single file", "/d/f"} {
		if got := list[i].Path + list[i].Note; !strings.HasPrefix(got, want) || want[0] == '/' && got != want {
			t.Errorf("%s: %q, want %q", list[i].Object, got, want)
		}
	}
	if text := health.DamageText(list); strings.Count(text, "\n") != maxPaths+1 || !strings.Contains(text, "5 more objects") {
		t.Errorf("the report ends with %q", text[len(text)-200:])
	}
}
