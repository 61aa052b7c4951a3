package mdsim

import "github.com/capstan-fs/capstan/wire"

// Accounting goes on and off in random directories, and groups change, beside the other work. In the
// end the whole tree must be counted. fsck then compares each table with the stored inodes.

const features = wire.ClientSnapshots | wire.ClientOwners | wire.ClientRepeatsReads

func setAccounting(dir wire.Ino, value string) *wire.Request {
	return &wire.Request{Op: wire.OpSetxattr, Ino: dir, Xname: wire.QuotaAccountingXattr, Xval: []byte(value)}
}

func (w *World) changeOwnersLater(admin *client) {
	w.after(w.between(5*ms, 100*ms), func() {
		if w.healed {
			return
		}
		if admin.dead {
			admin = w.newClient()
		}
		w.changeOwnersLater(admin)
		r := setAccounting(wire.RootIno, "1")
		if known := w.clients[w.rng.IntN(len(w.clients))].all; len(known) > 0 && w.dice(0.8) {
			switch n := known[w.rng.IntN(len(known))]; {
			case !n.isDir() || w.dice(0.4):
				r = &wire.Request{Op: wire.OpSetattr, Ino: n.ino, Set: wire.SetGID, Attr: wire.SetAttr{GID: w.rng.Uint32N(4)}}
			case w.dice(0.5):
				r = setAccounting(n.ino, "1")
			default:
				r = setAccounting(n.ino, "0")
			}
		}
		c := admin
		c.do(func() { c.start(r, &record{op: r.Op}, func(*wire.Reply) {}) })
	})
}

func (w *World) checkOwners() {
	w.run(25*second, nil)
	c := w.newClient()
	ask := func(r *wire.Request) (reply *wire.Reply) {
		w.await("accounting", func(then func(*record)) {
			rec := &record{op: r.Op}
			c.start(r, rec, func(m *wire.Reply) {
				reply = m
				then(rec)
			})
		})
		return reply
	}
	ask(setAccounting(wire.RootIno, "1"))
	w.run(15*second, nil)
	m := ask(&wire.Request{Op: wire.OpQuota, Ino: wire.RootIno, Quota: &wire.QuotaRequest{Usage: true, Report: &wire.OwnerQuery{}}})
	if m == nil || m.Quota == nil || m.Quota.Report == nil {
		w.fail("no report of usage by owner: %+v", m)
		return
	}
	report, files := m.Quota.Report, map[wire.OwnerKind]uint64{}
	for _, row := range report.Rows {
		files[row.Owner.Kind()] += row.Used.Files
		if row.Owner.Kind() == wire.OwnerUser && row.Owner.ID() != 0 && row.Used.Files != 1 { // each create has its own uid
			w.fail("%v has %d files", row.Owner, row.Used.Files)
		}
	}
	if n := report.Inodes; report.Counted != n || report.Next == 0 && (files[wire.OwnerUser] != n || files[wire.OwnerGroup] != n) {
		w.fail("of %d inodes, %d are counted: %v", n, report.Counted, files)
	}
}
