package buffer

import (
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/client/internal/objio"
	"github.com/capstan-fs/capstan/internal/base/invariant"
	"github.com/capstan-fs/capstan/wire"
)

func now() int64 { return 1 }

func TestBrokenBuffersAreFound(t *testing.T) {
	for rule, damage := range map[string]func(*Buffer){
		"buffered objects are in order":              func(b *Buffer) { slices.Reverse(b.Objects) },
		"extents are disjoint and in order":          func(b *Buffer) { b.Objects[0].dirty[1].Off = 1 },
		"a buffered object counts its bytes":         func(b *Buffer) { b.Objects[0].bytes++ },
		"a buffer counts its unsent bytes":           func(b *Buffer) { b.unsent-- },
		"the budget counts the bytes of all buffers": func(b *Buffer) { b.Drop() },
		"no more room is returned than reserved":     func(b *Buffer) { b.budget.Cancel(Need{Bytes: 1}) },
	} {
		var store objio.Store
		store.Use(nil)
		b := New(&Budget{}, store.Granter, 7, wire.PlainLayout(0, 1<<16))
		for _, off := range []uint64{0, 100, 1 << 16} {
			b.Put([]byte("data"), off, now, nil)
		}
		check := func(r *invariant.Report) {
			b.Check(r, 1<<17)
			b.budget.Check(r, []*Buffer{b})
		}
		if broken := invariant.Broken(check); broken != nil {
			t.Fatalf("a sound buffer breaks %q", broken)
		}
		damage(b)
		if broken := invariant.Broken(check); !slices.Contains(broken, rule) {
			t.Errorf("found %q, want %q", broken, rule)
		}
	}
}
