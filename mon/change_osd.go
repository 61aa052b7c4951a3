package mon

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/crush"
	"github.com/capstan-fs/capstan/wire"
)

// OSDBoot admits a life of an OSD (rules R2 and M4).
type OSDBoot struct {
	_msgpack struct{} `msgpack:",as_array"`
	wire.OSDBoot
	Level wire.Level `wire:"optional,3"` // of the OSD
}

func (c *OSDBoot) String() string { return fmt.Sprintf("boot osd.%d (%v)", c.ID, c.Instance) }

func (c *OSDBoot) apply(e *edit) error {
	if c.ID < 0 || c.UUID.IsZero() || c.Instance.IsZero() {
		return refuse(EINVAL, "osd.%d: id, uuid and instance must be given", c.ID)
	}
	if e.old.FS.Snapshots && c.Level < wire.Level3 {
		return refuse(EOPNOTSUPP, "upgrade osd.%d: the cluster uses snapshots, which its version would overwrite", c.ID)
	}
	if e.old.OSD.UsesCoding() && c.Level < wire.Level3 {
		return refuse(EOPNOTSUPP, "upgrade osd.%d: the cluster uses erasure coding, and its version would read coded data as zeros", c.ID)
	}
	if e.old.OSD.UsesCompression() && c.Level < wire.Level4 {
		return refuse(EOPNOTSUPP, "upgrade osd.%d: the cluster uses compression, and its version cannot read compressed data", c.ID)
	}
	if len(e.old.OSD.Losses) > 0 && c.Level < wire.Level4 {
		return refuse(EOPNOTSUPP, "upgrade osd.%d: a PG has been given up, and its version would read the lost data as zeros", c.ID)
	}
	if e.old.OSD.FenceFloor != 0 && c.Level < wire.Level3 {
		return refuse(EOPNOTSUPP, "upgrade osd.%d: blocklist entries have expired, and its version would let those instances write", c.ID)
	}
	old, known := e.old.OSD.OSDs[c.ID]
	if old.UUID != c.UUID { // no two OSDs have the same store
		for _, id := range e.old.OSD.OSDIDs() {
			if e.old.OSD.OSDs[id].UUID == c.UUID {
				return refuse(EEXIST, "the store %v belongs to osd.%d", c.UUID, id)
			}
		}
	}
	if old.RefusesMap && old.UUID == c.UUID { // the numbers of the map may have overtaken those that it has seen
		return refuse(EPERM, "osd.%d has seen changes that the monitors lack: see `capstan health`", c.ID)
	}
	if known && old.Up && old.Instance == c.Instance && old.UUID == c.UUID {
		return nil // asked twice
	}
	cm, err := e.old.placeOSD(c)
	if err != nil {
		return refuse(EINVAL, "%v", err)
	}
	m, before := e.osdMap(), e.old.OSD.Crush
	o := clustermap.OSD{ID: c.ID, UUID: c.UUID, Instance: c.Instance, Addr: c.Addr, Up: true, In: true, BootEpoch: m.Epoch,
		Total: c.Total, Used: c.Used, Reweight: crush.One}
	if known {
		o.Reweight = old.Reweight
	}
	isShort := c.bootsShort(e.old)
	o.Older = isShort || old.Older && old.UUID == c.UUID
	m.OSDs[c.ID], m.Crush = o, cm
	if err := m.Seal().CheckDraft(); err != nil {
		if m.OSDs[c.ID], m.Crush = old, before; !known { // a Batch goes on with this draft
			delete(m.OSDs, c.ID)
		}
		return refuse(EINVAL, "%v", err)
	}
	lost := clustermap.Member{ID: c.ID, UUID: old.UUID}
	me := clustermap.Member{ID: c.ID, UUID: c.UUID}
	if isShort {
		e.noteFork(me)
	}
	for _, pg := range e.pgsOf(c.ID) {
		cfg := e.old.OSD.PGs[pg]
		switch {
		case known && lost != me && (cfg.HasLearner(lost) || cfg.Has(lost)):
			// M4: that store is gone; no delay and no rule of M5 can bring it back. As the last
			// member it stays (M3), but as primary it does not: the OSD of that id is another now.
			inSync := cfg.InSync
			if len(inSync) > 1 {
				inSync = without(inSync, lost)
			}
			e.configure(pg, inSync, without(cfg.Learners, lost))
		case cfg.Has(me) || cfg.HasLearner(me):
			e.configure(pg, cfg.InSync, cfg.Learners) // a boot is a new interval (R2)
		}
		if isShort {
			e.needLostDisk(pg, me)
		}
	}
	return nil
}

func (c *OSDBoot) weight() uint32 {
	w := uint64(c.Weight)
	if w == 0 {
		w = c.Total >> 24 // 1 TiB = 1.0 = 1<<16
	}
	return uint32(min(max(w, crush.One/64), crush.MaxWeight))
}

func (c *OSDBoot) location() crush.Location {
	l := crush.Location{Root: RootName, Rack: c.Rack, Host: c.Host}
	if l.Host == "" {
		l.Host = fmt.Sprintf("host-osd.%d", c.ID)
	}
	return l
}

func without(ms []clustermap.Member, mb clustermap.Member) []clustermap.Member {
	return slices.DeleteFunc(slices.Clone(ms), func(o clustermap.Member) bool { return o == mb })
}

// OSDDown marks a life of an OSD down. It stays in its in-sync sets; where it was primary
// another member takes over, and as a learner it begins anew when it comes back.
type OSDDown struct {
	_msgpack struct{} `msgpack:",as_array"`
	ID       wire.OSDID
	Instance wire.Instance
	Reason   string
}

func (c *OSDDown) String() string { return fmt.Sprintf("mark osd.%d down (%s)", c.ID, c.Reason) }

func (c *OSDDown) apply(e *edit) error {
	o, ok := e.old.OSD.OSDs[c.ID]
	if !ok || o.Instance != c.Instance {
		return refuse(ESTALE, "osd.%d is not %v any more", c.ID, c.Instance)
	}
	if !o.Up {
		return nil
	}
	m := e.osdMap()
	o.Up = false
	m.OSDs[c.ID] = o
	me := clustermap.Member{ID: c.ID, UUID: o.UUID}
	for _, pg := range e.pgsOf(c.ID) {
		cfg := e.old.OSD.PGs[pg]
		if p, ok := cfg.PrimaryMember(); ok && p == me || cfg.HasLearner(me) {
			e.configure(pg, cfg.InSync, without(cfg.Learners, me))
		}
	}
	return nil
}

// OSDPlace changes how much of its share an OSD gets: In false when it was down for long,
// reweight by the operator.
type OSDPlace struct {
	_msgpack struct{} `msgpack:",as_array"`
	ID       wire.OSDID
	In       bool
	Reweight uint32
}

func (c *OSDPlace) String() string {
	return fmt.Sprintf("place osd.%d in=%v reweight=%.3f", c.ID, c.In, float64(c.Reweight)/crush.One)
}

func (c *OSDPlace) apply(e *edit) error {
	o, ok := e.old.OSD.OSDs[c.ID]
	if !ok || c.Reweight > crush.One {
		return refuse(EINVAL, "osd.%d: no such OSD, or reweight above 1", c.ID)
	}
	if o.In == c.In && o.Reweight == c.Reweight {
		return nil
	}
	o.In, o.Reweight = c.In, c.Reweight
	e.osdMap().OSDs[c.ID] = o
	return nil
}

// Usage records how full the OSDs are, and the flags that follow.
type Usage struct {
	_msgpack struct{} `msgpack:",as_array"`
	OSDs     []OSDUsage
	Full     bool
	NearFull bool
}

// OSDUsage is one OSD's.
type OSDUsage struct {
	_msgpack    struct{} `msgpack:",as_array"`
	ID          wire.OSDID
	Total, Used uint64
}

func (c *Usage) String() string { return fmt.Sprintf("usage full=%v nearfull=%v", c.Full, c.NearFull) }

func (c *Usage) apply(e *edit) error {
	m := e.osdMap()
	m.Full, m.NearFull = c.Full, c.NearFull
	for _, u := range c.OSDs {
		if o, ok := m.OSDs[u.ID]; ok {
			o.Total, o.Used = u.Total, u.Used
			m.OSDs[u.ID] = o
		}
	}
	return nil
}
