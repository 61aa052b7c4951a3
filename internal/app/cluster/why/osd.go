package why

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/objecter"
	"github.com/capstan-fs/capstan/osd"
	"github.com/capstan-fs/capstan/wire"
)

var osdStages = map[string]string{"map": "waits for a newer map", "peering": "waits until the PG is active", "min_size": "waits for min_size",
	"queue": "is queued", "lease": "waits for a read lease", "log": "waits for the log", "replica": "waits for replicas"}

// objectsOf follows the pending operations on an inode's objects, or on all if ino is "".
func (s *snapshot) objectsOf(list []objecter.OpenOp, ino string) (out []*Link) {
	n, err := strconv.ParseUint(ino, 0, 64)
	for i := range list {
		if o := &list[i]; ino == "" || err == nil && aboutInode(o.Object, n) {
			if out = append(out, s.object(o)); len(out) == 8 {
				break
			}
		}
	}
	return out
}

func aboutInode(object string, ino uint64) bool {
	p, _, _ := strings.Cut(wire.DataObject(0, wire.Ino(ino), 0).Name, ".")
	head, _, _ := strings.Cut(object, ".")
	return head == p || strings.Contains(object, fmt.Sprintf("%x", ino)) && ino > 0xffff
}

// object follows an object operation to the OSD.
func (s *snapshot) object(o *objecter.OpenOp) *Link {
	verb := "read"
	if o.Writes {
		verb = "write"
	}
	l := &Link{At: fmt.Sprintf("pg %s", o.PG), What: fmt.Sprintf("%s of object %q", verb, o.Object), SinceMs: o.SinceMs}
	if o.OSD < 0 {
		l.What += " has no primary that is up"
		l.On = s.members(o.PG)
		return l
	}
	name := osdName(wire.OSDID(o.OSD))
	l.What += " at its primary " + name
	waits, asked := s.osds[name]
	if s.admin.ClientKey {
		l.On = s.unasked(name)
		return l
	}
	if !asked {
		if l.On = s.trouble(name); len(l.On) == 0 {
			l.On = s.monitors() // they did not say where it is
		}
		return l
	}
	for i := range waits.Ops {
		if x := &waits.Ops[i]; x.Client == o.Me && x.Tid == o.Tid {
			l.On = []*Link{s.osdOp(name, x)}
			return l
		}
	}
	l.On = []*Link{{At: s.at(name), What: "does not have it: it is in transit, or the sender cannot reach this OSD"}}
	l.On[0].secondary = len(waits.Ops) > 0 // a busy OSD neither reads nor lists everything
	if !o.Sent {
		l.On[0].What, l.On[0].On = "is being connected to, or refused it and is asked again", s.trouble(name)
	}
	return l
}

func osdName(id wire.OSDID) string { return fmt.Sprintf("osd.%d", id) }

// members names the OSDs that a PG without a primary waits for.
func (s *snapshot) members(name string) (out []*Link) {
	var pg wire.PGID
	if _, err := fmt.Sscanf(name, "%d.%x", &pg.Pool, &pg.Num); err != nil || s.om == nil {
		return s.monitors()
	}
	for _, id := range s.missingOSDs(pg) {
		out = append(out, s.trouble(osdName(id))...)
	}
	if out == nil {
		return s.monitors() // they have yet to name a primary, or the sender lacks their map
	}
	return out
}

// opsOf describes the first operations of a client or daemon that the OSDs have.
func (s *snapshot) opsOf(instance string) (out []*Link) {
	for _, name := range s.osdNames() {
		for i := range s.osds[name].Ops {
			if x := &s.osds[name].Ops[i]; x.Client == instance && len(out) < maxLongOps {
				out = append(out, s.osdOp(name, x))
			}
		}
	}
	return out
}

// An operation that takes longOpMs at an OSD is shown even if no rank or local mount has sent it.
const (
	longOpMs   = 1000
	maxLongOps = 8
)

// longOps describes the oldest operations at OSDs that no chain shows, such as those of other hosts.
func (s *snapshot) longOps() (out []*Link) {
	type found struct {
		osd string
		op  *osd.OpState
	}
	var long []found
	for _, name := range s.osdNames() {
		for i := range s.osds[name].Ops {
			if x := &s.osds[name].Ops[i]; x.SinceMs >= longOpMs && !s.shown[x] {
				long = append(long, found{name, x})
			}
		}
	}
	slices.SortStableFunc(long, func(a, b found) int { return cmp.Compare(b.op.SinceMs, a.op.SinceMs) })
	for _, x := range long[:min(len(long), maxLongOps)] {
		out = append(out, s.osdOp(x.osd, x.op))
	}
	if more := len(long) - len(out); more > 0 {
		out = append(out, &Link{At: "the OSDs", What: fmt.Sprintf("have %d more operations that are older than a second", more), Do: "`capstan daemon osd.N ops` lists them"})
	}
	return out
}

// osdOp describes an operation at an OSD and what blocks it.
func (s *snapshot) osdOp(name string, x *osd.OpState) *Link {
	s.shown[x] = true
	client := x.Client
	if i := slices.IndexFunc(s.session, func(in mds.SessionInfo) bool { return in.Client == x.Client }); i >= 0 {
		client += " (" + s.session[i].Host + ")"
	}
	stage := cmp.Or(osdStages[x.Stage], "waits ("+x.Stage+")")
	l := &Link{At: name, What: fmt.Sprintf("the operation on %q %s [%s tid %d]", x.Object, stage, client, x.Tid), SinceMs: x.SinceMs}
	l.paced = x.Stage == "backlog"
	for _, on := range x.On {
		o := &Link{At: name, What: "waits for " + on.Text}
		switch on.Kind {
		case "osd":
			peer := osdName(on.OSD)
			if o.At, o.What = peer, "is waited for: "+on.Text; peer != name {
				o.On = s.trouble(peer)
			}
			if o.On == nil {
				o.At = s.at(peer)
			}
		case "store":
			o.At = s.at(name)
			o.Do = "check its disk; `capstan osd perf` compares the OSDs"
		case "op":
			o.secondary = true
		case "monitors":
			o.On = s.monitors()
		}
		l.On = append(l.On, o)
	}
	return l
}
