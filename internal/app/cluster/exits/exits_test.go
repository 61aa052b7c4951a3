package exits

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/internal/app/cluster/datadir"
	"github.com/capstan-fs/capstan/wire"
)

func TestOnlyTheDaemonsOwnLockProvesItsEnd(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	d, err := datadir.Claim(t.TempDir(), wire.UUID{1}, "mds", "mds.a")
	must(err)
	running := wire.Instance{Kind: wire.KindMDS, Nonce: 1<<63 + 1}
	must(Record(d, running))
	if err := Report(nil, d.Path); err == nil || !strings.Contains(err.Error(), "in use") {
		t.Errorf("a running daemon: %v", err)
	}

	copied := filepath.Join(t.TempDir(), "copy")
	must(os.CopyFS(copied, os.DirFS(d.Path)))
	if i, err := ended(copied); err != nil || !i.IsZero() {
		t.Errorf("a copy of its directory proves the end of %v (%v)", i, err)
	}
	if i, err := ended(d.Path); err != nil || i != running {
		t.Errorf("its own directory names %v (%v)", i, err)
	}

	must(os.WriteFile(d.File(File), []byte("{"), 0o644))
	if _, err := ended(d.Path); err == nil || !strings.Contains(err.Error(), File) {
		t.Errorf("a damaged record: %v", err)
	}
	must(Forget(d))
	must(Report(nil, d.Path))
}
