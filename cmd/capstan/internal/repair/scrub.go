package repair

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/internal/app/cluster/report"
	"github.com/capstan-fs/capstan/monc"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/osd"
	"github.com/capstan-fs/capstan/wire"
)

// PGScrubbed is what a scrub found in one PG.
type PGScrubbed struct {
	PG  string     `json:"pg"`
	OSD wire.OSDID `json:"osd"` // the primary
	osd.ScrubSum
	Damaged []health.Damage `json:"damaged,omitempty"` // filled in by the caller
}

// Text formats the result in one line.
func (s *PGScrubbed) Text() string {
	if s.Running {
		return fmt.Sprintf("pg %s: begun on osd.%d", s.PG, s.OSD)
	}
	t := fmt.Sprintf("pg %s: %d objects", s.PG, s.Objects)
	if s.Deep {
		t += fmt.Sprintf(", %s read on each replica", report.Size(s.Bytes))
	}
	for _, n := range []struct {
		n    uint64
		what string
	}{{s.Bad, "copies with a wrong checksum"}, {s.Differ, "copies that differ from the majority"}, {s.Mended, "copies replaced"},
		{s.Unsure, "OBJECTS OF WHICH NO COPY IS SURELY GOOD"}, {s.Skipped, "left out, being written"}} {
		if n.n > 0 {
			t += fmt.Sprintf(", %d %s", n.n, n.what)
		}
	}
	return t
}

// Scrub scrubs one PG, or "all" in turn. With wait it waits for each to finish. It fails if a PG
// could not be scrubbed or has an object without a known good copy.
func Scrub(ctx context.Context, e *connect.Env, pg string, deep, repair, wait bool) (sums []PGScrubbed, err error) {
	self := connect.NewInstance(wire.KindTool, 0)
	m, err := e.DialMonitorsAs(ctx, self)
	if err != nil {
		return nil, err
	}
	defer m.Close()
	found := false
	var errs []error
	for id := range growingPGs(m) {
		if pg != "all" && pg != id.String() {
			continue
		}
		found = true
		ask := &wire.PGScrub{PG: id, Deep: deep, Repair: repair}
		s, err := scrubOne(ctx, e, m, self, id, ask, wait)
		for end := time.Now().Add(scrubRetryTime); errors.Is(err, errScrubLater) && time.Now().Before(end) && ctx.Err() == nil; { // the PG may be peering
			time.Sleep(200 * time.Millisecond)
			s, err = scrubOne(ctx, e, m, self, id, ask, wait)
		}
		if err != nil {
			errs = append(errs, err)
			continue
		}
		sums = append(sums, *s)
		if s.Unread > 0 {
			errs = append(errs, fmt.Errorf("pg %v: the shards of %d objects were not all checked, because an OSD did not answer: "+
				"repeat this when all OSDs are up", id, s.Unread))
		}
		if s.Unsure > 0 {
			errs = append(errs, fmt.Errorf("pg %v: %d objects of which no copy is surely good", id, s.Unsure))
		}
	}
	if !found {
		return nil, fmt.Errorf("no PG %q (`capstan pg ls` lists them; `all` examines every one)", pg)
	}
	return sums, errors.Join(errs...)
}

// growingPGs yields each PG once, also those that split off meanwhile.
func growingPGs(m *monc.Client) iter.Seq[wire.PGID] {
	return func(yield func(wire.PGID) bool) {
		seen := map[wire.PGID]bool{}
		for before := -1; len(seen) > before; {
			before = len(seen)
			for _, id := range m.OSDMap().PGIDs() {
				if !seen[id] && !yield(id) {
					return
				}
				seen[id] = true
			}
		}
	}
}

// scrubRetryTime is how long to retry a PG that has no active primary or is already being scrubbed.
// Both usually pass quickly.
const scrubRetryTime = 10 * time.Second

var errScrubLater = errors.New("try again later")

func scrubOne(ctx context.Context, e *connect.Env, m *monc.Client, self wire.Instance, id wire.PGID, ask *wire.PGScrub, wait bool) (*PGScrubbed, error) {
	cfg, _ := m.OSDMap().Config(id)
	o, ok := m.OSDMap().OSD(cfg.Primary)
	if !ok || !o.Up {
		return nil, fmt.Errorf("pg %v has no primary now, `capstan pg ls` says whom it waits for: %w", id, errScrubLater)
	}
	c, err := msgr.DialCaller(ctx, e.Net, o.Addr, msgr.Peer{Instance: self, Cluster: m.OSDMap().Cluster}, nil)
	if err != nil {
		return nil, fmt.Errorf("pg %v: osd.%d: %w", id, o.ID, err)
	}
	defer c.Close()
	s := &PGScrubbed{PG: id.String(), OSD: o.ID}
	for again := false; ; again = true {
		r, _, err := c.Call(ctx, ask)
		if err != nil {
			return nil, fmt.Errorf("pg %v: osd.%d: %w", id, o.ID, err)
		}
		a, ok := r.(*wire.PGScrubReply)
		if !ok {
			return nil, fmt.Errorf("pg %v: osd.%d answers %v", id, o.ID, r.WireType())
		}
		if a.Errno != 0 && !again {
			return nil, fmt.Errorf("%s: %w", a.Text, errScrubLater)
		}
		s.ScrubSum = osd.ScrubSum{Deep: a.Deep, Running: a.Running, Objects: a.Objects, Bytes: a.Bytes, Skipped: a.Skipped, Bad: a.Bad, Differ: a.Differ, Mended: a.Mended, Unsure: a.Unsure,
			Unread: a.Unread, Interrupted: a.Interrupted}
		if a.Interrupted && !a.Running {
			return nil, fmt.Errorf("pg %v has changed its members during the scrub: %w", id, errScrubLater)
		}
		if !a.Running || !wait {
			return s, nil
		}
		ask = &wire.PGScrub{PG: id, Look: true}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(50 * time.Millisecond):
		}
	}
}
