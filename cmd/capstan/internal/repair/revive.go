package repair

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/monc"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// PGCopies lists the surviving copies of a PG, from which an operator chooses if it is lost.
type PGCopies struct {
	PG     string              `json:"pg"`
	Lost   bool                `json:"lost"` // the stores of all members are gone, or the last has lost a part
	InSync []clustermap.Member `json:"in_sync"`
	Copies []PGCopy            `json:"copies"`           // the newest first
	Silent []string            `json:"silent,omitempty"` // OSDs that could not be asked, and why

	// Outdated says that the PG runs on a copy that lacks writes, or may lack some.
	Outdated bool `json:"outdated,omitempty"`

	id           wire.PGID
	metadata     bool         // the PG is of the metadata pool
	missed       []wire.OSDID // the silent OSDs that are likely to have a copy
	silentFormer []wire.OSDID // those of them that were members

	chosen bool // the operator has chosen among the copies that cannot be compared
}

// PGCopy is what one OSD has of a PG.
type PGCopy struct {
	OSD       wire.OSDID `json:"osd"`
	Role      string     `json:"role"`
	Whole     bool       `json:"whole"` // false after an unfinished backfill, or a salvage of the store
	Last      string     `json:"log_last"`
	Committed string     `json:"committed"`
	Objects   uint64     `json:"objects"`

	last wire.Version
}

// Text formats one line for each copy.
func (c *PGCopies) Text() string {
	var b strings.Builder
	state := "is served by its members"
	if c.Lost {
		state = "is LOST: no member has a whole copy"
	} else if c.Outdated {
		state = "is OUTDATED: its members may lack acknowledged writes"
	}
	fmt.Fprintf(&b, "pg %s %s\n", c.PG, state)
	for _, x := range c.Copies {
		what := "whole"
		if !x.Whole {
			what = "PART of a copy"
		}
		fmt.Fprintf(&b, "  osd.%-4d %-8s %s, %d objects, log ends at %s (committed, as it knows: %s)\n", x.OSD, x.Role, what, x.Objects, x.Last, x.Committed)
	}
	if len(c.Copies) == 0 {
		b.WriteString("  no OSD that is up has anything of it\n")
	}
	if len(c.Copies) > 1 && len(c.rivalsOf(c.Copies[0].OSD)) > 0 {
		fmt.Fprintf(&b, "  the order of these copies does not say which is newest: %s\n", howToChoose)
	}
	for _, s := range c.Silent {
		fmt.Fprintf(&b, "  %s\n", s)
	}
	return b.String()
}

// FindCopies asks every OSD that is up what it has of the PG.
func FindCopies(ctx context.Context, e *connect.Env, pg string) (*PGCopies, error) {
	self := connect.NewInstance(wire.KindTool, 0)
	m, err := e.DialMonitorsAs(ctx, self)
	if err != nil {
		return nil, err
	}
	defer m.Close()
	reports, err := settledReports(ctx, m)
	if err != nil {
		return nil, err
	}
	return findCopies(ctx, e, m, self, pg, reports[pg])
}

func findCopies(ctx context.Context, e *connect.Env, m *monc.Client, self wire.Instance, pg string, report pgReport) (*PGCopies, error) {
	om := m.OSDMap()
	i := slices.IndexFunc(om.PGIDs(), func(id wire.PGID) bool { return id.String() == pg })
	if i < 0 {
		return nil, fmt.Errorf("no PG %q (`capstan pg ls` lists them)", pg)
	}
	id := om.PGIDs()[i]
	cfg := om.PGs[id]
	c := &PGCopies{PG: pg, id: id, Lost: om.Lost(cfg), Outdated: report.outdated() || cfg.NeedsFormer(), InSync: cfg.InSync, Copies: []PGCopy{}}
	c.metadata = id.Pool == m.FSMap().MetaPool
	for _, o := range om.OSDIDs() {
		d := om.OSDs[o]
		if !d.Up {
			c.Silent = append(c.Silent, fmt.Sprintf("osd.%d is down: it may have a newer copy", o))
			c.noteSilence(om, o)
			continue
		}
		a, err := queryCopy(ctx, e, om, self, d, id)
		switch {
		case err != nil:
			c.Silent = append(c.Silent, fmt.Sprintf("osd.%d does not answer: %v", o, err))
			c.noteSilence(om, o)
		case a.Have || a.Role == "primary" && !a.Whole || isLastResort(om, id, o):
			c.Lost = c.Lost || len(cfg.InSync) == 1 && a.Role == "primary" && !a.Whole
			c.Copies = append(c.Copies, PGCopy{OSD: o, Role: a.Role, Whole: a.Whole, Last: a.Last.String(), Committed: a.Committed.String(), Objects: a.Objects, last: a.Last})
		}
	}
	slices.SortStableFunc(c.Copies, func(a, b PGCopy) int {
		switch {
		case a.Whole != b.Whole && a.Whole, a.Whole == b.Whole && b.last.Less(a.last):
			return -1
		case a.Whole != b.Whole, a.last.Less(b.last):
			return 1
		}
		return 0
	})
	return c, nil
}

func queryCopy(ctx context.Context, e *connect.Env, om *clustermap.OSDMap, self wire.Instance, d clustermap.OSD, id wire.PGID) (*wire.PGLooked, error) {
	c, err := msgr.DialCaller(ctx, e.Net, d.Addr, msgr.Peer{Instance: self, Cluster: om.Cluster}, nil)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	r, _, err := c.Call(ctx, &wire.PGLook{PG: id})
	if err != nil {
		return nil, err
	}
	a, ok := r.(*wire.PGLooked)
	if !ok {
		return nil, fmt.Errorf("it answers %v", r.WireType())
	}
	return a, nil
}

// Revive makes an OSD's copy the only member of a lost or outdated PG, and describes what may be lost. Without
// apply it changes nothing.
func Revive(ctx context.Context, e *connect.Env, pg string, osd wire.OSDID, apply bool) (loss string, err error) {
	self := connect.NewInstance(wire.KindTool, 0)
	m, err := e.DialMonitorsAs(ctx, self)
	if err != nil {
		return "", err
	}
	defer m.Close()
	reports, err := settledReports(ctx, m)
	if err != nil {
		return "", err
	}
	c, err := findCopies(ctx, e, m, self, pg, reports[pg])
	if err != nil {
		return "", err
	}
	if !c.Lost && !c.Outdated {
		for _, mb := range c.InSync {
			if !m.OSDMap().StoreGone(mb) {
				return "", fmt.Errorf("pg %s is not lost: osd.%d has store %v, as far as the monitors know; start that OSD with it, or, if that disk is dead, with an empty directory", pg, mb.ID, mb.UUID)
			}
		}
	}
	if loss, err = c.loss(osd); err != nil || !apply {
		return loss, err
	}
	return loss, revive(ctx, m, c, osd)
}

// loss describes what reviving the PG from an OSD may lose. It fails if the OSD has no copy.
func (c *PGCopies) loss(osd wire.OSDID) (string, error) {
	i := slices.IndexFunc(c.Copies, func(x PGCopy) bool { return x.OSD == osd })
	if i < 0 {
		return "", fmt.Errorf("osd.%d has nothing of pg %s:\n%s", osd, c.PG, c.Text())
	}
	x := c.Copies[i]
	loss := fmt.Sprintf("pg %s will go on with what osd.%d has: %d objects, the last change of its log is %s. What was written after it had left the PG is lost, if anything was", c.PG, osd, x.Objects, x.Last)
	if c.Outdated {
		loss = c.outdatedLoss(x)
	}
	if !x.Whole {
		loss += "; it was being filled when its source was lost, or its store was salvaged: OBJECTS THAT IT LACKS WILL BE GONE"
	}
	if rivals := c.rivalsOf(osd); len(rivals) > 0 {
		loss += "; " + incomparable(rivals)
	} else if i > 0 && !c.Outdated && (x.Whole || c.Copies[0].Whole) {
		loss += fmt.Sprintf("; osd.%d has a better copy (log ends at %s)", c.Copies[0].OSD, c.Copies[0].Last)
	}
	if len(c.Silent) > 0 {
		loss += "; " + strings.Join(c.Silent, "; ")
	}
	return loss, nil
}

// skipReason says why ReviveAll must not use the OSD's copy, or returns "" if it may.
func (c *PGCopies) skipReason(osd wire.OSDID) string {
	i := slices.IndexFunc(c.Copies, func(x PGCopy) bool { return x.OSD == osd })
	switch rivals := c.rivalsOf(osd); {
	case len(c.Copies) == 0 && len(c.Silent) > 0:
		return "no OSD that is up has anything of it; " + strings.Join(c.Silent, "; ")
	case len(c.Copies) == 0:
		return "no OSD that is up has anything of it: `capstan pg give-up` goes on with nothing"
	case i < 0:
		return fmt.Sprintf("osd.%d has nothing of it, osd.%d has", osd, c.Copies[0].OSD)
	case len(rivals) > 0 && !c.chosen:
		return incomparable(rivals) + ", and pass --uncompared"
	case len(rivals) > 0 && !c.Copies[i].Whole:
		return ""
	case !c.Copies[i].Whole:
		return c.partSkipReason(c.Copies[i])
	case c.Copies[0].last != c.Copies[i].last:
		return fmt.Sprintf("osd.%d has a better copy", c.Copies[0].OSD)
	case len(c.silentFormer) > 0 && !c.Outdated && !c.chosen:
		return fmt.Sprintf("there may be a newer copy on %s: start that OSD, or pass --uncompared if its disk is dead", osdNames(c.silentFormer))
	}
	return ""
}

// Revived is the outcome of ReviveAll for one lost PG.
type Revived struct {
	PG   string `json:"pg"`
	Loss string `json:"may_lose,omitempty"`
	Left string `json:"left_out,omitempty"`

	Outdated bool `json:"outdated,omitempty"` // the PG was not lost, but ran on an older copy
}

// ReviveAll revives every lost PG of which the OSD has the newest complete copy, and every outdated
// one that loses nothing with that copy. With uncompared, it also takes the OSD's copy where that cannot be
// compared with the others. On error it also returns the PGs handled so far.
func ReviveAll(ctx context.Context, e *connect.Env, osd wire.OSDID, uncompared, apply bool) ([]Revived, error) {
	return continueLost(ctx, e, apply, osd, func(c *PGCopies, m *clustermap.OSDMap) (r Revived, _ wire.OSDID, err error) {
		c.chosen = uncompared
		if c.Outdated && (!uncompared || len(c.rivalsOf(osd)) == 0) {
			r.Left = c.outdatedSkipReason(m, osd)
		}
		if r.Left = cmp.Or(r.Left, c.skipReason(osd)); r.Left == "" {
			r.Loss, err = c.loss(osd)
		}
		return r, osd, err
	})
}

// GiveUpAll is ReviveAll for the lost PGs of which no OSD has an object.
func GiveUpAll(ctx context.Context, e *connect.Env, apply bool) ([]Revived, error) {
	return continueLost(ctx, e, apply, wire.NoOSD, func(c *PGCopies, m *clustermap.OSDMap) (Revived, wire.OSDID, error) {
		up := m.UpSet(c.id)
		switch reason := c.keepReason(); {
		case reason != "":
			return Revived{Left: reason}, wire.NoOSD, nil
		case len(up) == 0:
			return Revived{Left: "no OSD for it is up"}, wire.NoOSD, nil
		}
		return Revived{Loss: fmt.Sprintf("pg %s has no copy: all its objects are lost", c.PG)}, up[0], nil
	})
}

// keepReason says why GiveUpAll must leave the PG alone, or returns "".
func (c *PGCopies) keepReason() string {
	for _, x := range c.Copies {
		if x.Objects > 0 {
			return fmt.Sprintf("osd.%d has %d of its objects: see `capstan pg revive %s osd.%[1]d`", x.OSD, x.Objects, c.PG)
		}
	}
	return strings.Join(c.Silent, "; ")
}

// heirChooser picks the OSD with which a lost PG goes on, unless it sets Revived.Left.
type heirChooser func(*PGCopies, *clustermap.OSDMap) (Revived, wire.OSDID, error)

// continueLost passes over the lost PGs, and over those of which the OSD newerOn has a newer copy.
func continueLost(ctx context.Context, e *connect.Env, apply bool, newerOn wire.OSDID, choose heirChooser) ([]Revived, error) {
	self := connect.NewInstance(wire.KindTool, 0)
	m, err := e.DialMonitorsAs(ctx, self)
	if err != nil {
		return nil, err
	}
	defer m.Close()
	reports, err := settledReports(ctx, m)
	if err != nil {
		return nil, err
	}
	om, out := m.OSDMap(), []Revived{}
	for _, id := range om.PGIDs() {
		hasMember := slices.ContainsFunc(om.PGs[id].InSync, func(mb clustermap.Member) bool { return !om.StoreGone(mb) })
		report := reports[id.String()]
		isBest := slices.Contains(report.NewerOn, newerOn) || isLastResort(om, id, newerOn)
		if hasMember && !report.Salvaged && !isBest {
			continue
		}
		c, err := findCopies(ctx, e, m, self, id.String(), report)
		if err != nil {
			return out, err
		}
		r, heir, err := choose(c, om)
		if err == nil && apply && r.Left == "" {
			err = revive(ctx, m, c, heir)
		}
		if err != nil {
			return out, fmt.Errorf("pg %s: %w", c.PG, err)
		}
		r.PG = c.PG
		r.Outdated = c.Outdated
		out = append(out, r)
	}
	return out, nil
}

// revive repeats the command for an outdated PG. The monitors refuse it from the start of each interval until
// the primary has reported, and intervals follow each other quickly while the copies are being compared.
func revive(ctx context.Context, m *monc.Client, c *PGCopies, osd wire.OSDID) (err error) {
	deadline := time.Now().Add(reportTimeout)
	stopped := poll(ctx, func() bool {
		_, err = connect.MonCommand(ctx, m, "pg", "revive", c.PG, fmt.Sprintf("osd.%d", osd))
		return err == nil || !c.Outdated || time.Now().After(deadline)
	})
	return cmp.Or(stopped, err)
}
