package snaptable

import (
	"fmt"

	"github.com/capstan-fs/capstan/wire"
)

// Salvage is Read for a tool that has failed to read the table. It leaves out the keys that cannot be
// read, and lists them.
func (o Object) Salvage(done func(t *Table, unreadable []string, err error)) {
	t := &Table{}
	var unreadable []string
	var readFrom func(after string)
	readFrom = func(after string) {
		ops := []wire.ObjOp{{Kind: wire.ObjOmapRange, From: after, Max: wire.MaxSnapPage, Excl: true}}
		o.Store.Do(0, o.ID(), ops, func(errno uint32, res []wire.ObjResult) {
			if errno != 0 {
				done(nil, nil, fmt.Errorf("read the snapshot table: errno %d", errno))
				return
			}
			for _, kv := range res[0].Pairs {
				after = kv.Key
				if t.decode(kv) != nil {
					unreadable = append(unreadable, kv.Key)
				}
			}
			if res[0].More && len(res[0].Pairs) > 0 {
				readFrom(after)
			} else {
				done(t, unreadable, nil)
			}
		})
	}
	readFrom(headerKey[:1]) // after the dentries of the roots
}

// Rebuild returns the steps that make a damaged table usable. They remove the unreadable keys, add rows,
// and keep all ids up to last from being used again.
func Rebuild(t *Table, unreadable []string, rows []wire.Snapshot, last wire.SnapID) []wire.ObjOp {
	h := Header{Version: t.Version + 1, Last: max(t.Last, last)}
	set := wire.ObjOp{Kind: wire.ObjOmapSet, Pairs: []wire.KV{pair(headerKey, &h), pair(lostKey, &h)}}
	for _, row := range rows {
		set.Pairs = append(set.Pairs, pair(rowKey(row.ID), &row))
	}
	return []wire.ObjOp{{Kind: wire.ObjCreate}, {Kind: wire.ObjOmapRemove, Keys: unreadable}, set}
}

// ForgetLoss returns the step that ends Table.LostUpTo.
func ForgetLoss() wire.ObjOp { return wire.ObjOp{Kind: wire.ObjOmapRemove, Keys: []string{lostKey}} }
