package store

import (
	"testing"

	"github.com/capstan-fs/capstan/osd"
	"github.com/capstan-fs/capstan/wire"
)

func TestWhichWritesBypassTheLog(t *testing.T) {
	write := func(off uint64, n int) wire.ObjOp {
		return wire.ObjOp{Kind: wire.ObjWrite, Off: off, Data: make([]byte, n)}
	}
	for _, x := range []struct {
		name   string
		writes []wire.ObjOp
		blocks int
	}{
		{"one record", []wire.ObjOp{write(0, 47008)}, 0},
		{"two records", []wire.ObjOp{write(0, 47008), write(1<<20, 47008)}, 22},
		{"an aligned write", []wire.ObjOp{write(0, 48<<10)}, 12},
		{"a large record", []wire.ObjOp{write(0, 64<<10+1)}, 16},
	} {
		var pl plan
		if err := pl.build(&osd.Txn{Objs: []osd.ObjTxn{{Name: "o", Muts: x.writes}}}, osd.LendBelow); err != nil {
			t.Fatal(err)
		}
		if pl.direct != x.blocks {
			t.Errorf("%s: %d blocks bypass the log, want %d", x.name, pl.direct, x.blocks)
		}
	}
}
