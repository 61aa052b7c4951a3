package daemon

import (
	"path/filepath"
	"testing"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/wire"
)

func TestBadReadsAddUpForOneStore(t *testing.T) {
	path := filepath.Join(t.TempDir(), badReadsFile)
	for i, run := range []struct {
		store       byte
		reads, want uint64
	}{{1, 3, 3}, {1, 0, 3}, {1, 2, 5}, {2, 1, 1}} {
		b := loadBadReads(path, wire.UUID{run.store}, func() health.BadReads { return health.BadReads{Count: run.reads} }, zerolog.Nop())
		b.current()
		if b.current().Count != run.want {
			t.Errorf("run %d: %+v, want %d", i, b.current(), run.want)
		}
	}
}
