package issuer

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

// A loan covers only the zones in which its client has read, so a dead borrower delays no other tree.
// Client and rank both go by the zone that an inode got when it was published. That lasts until the
// withdrawal, so renames and hard links cannot make them disagree.

// ancestorsPerUnit is how many are visited for one unit of work.
const ancestorsPerUnit = 64

// zoneOf returns the zone of in, which is dir or one of its entries. That of a directory is its ancestor
// two levels below the root of the rank's subtree, or else the directory itself.
func (p *Publication) zoneOf(in, dir *cache.Inode) wire.Zone {
	if zone, published := p.zones[in.Ino()]; published {
		return zone
	}
	if in != dir {
		if zone := p.zoneOf(dir, dir); !in.IsDir() || zone != wire.Zone(dir.Ino()) {
			return zone
		}
	}
	second, top, depth := in, in, 0
	for ; in != nil && in.Ino() >= wire.FirstFreeIno; in = in.Parent() {
		second, top = top, in
		depth++
	}
	p.caps.Env.Work(depth / ancestorsPerUnit)
	return wire.Zone(second.Ino())
}

// Extend adds the zone of in, which is dir or one of its entries, to the loan of s if it has one.
func (p *Publication) Extend(s *sessions.Session, in, dir *cache.Inode) {
	l := p.loanOf[s]
	if l == nil || len(l.zones) >= wire.MaxZones {
		return
	}
	if zone := p.zoneOf(in, dir); !l.zones[zone] {
		l.zones[zone] = true
		p.caps.Sessions.Send(s, 0, 0, &wire.LoanNotice{Seq: p.Seq(), Zone: zone})
	}
}
