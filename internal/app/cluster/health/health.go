// Package health implements `capstan status` and `capstan health`. Start at the table in codes.go.
package health

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/shell/admin"
	"github.com/capstan-fs/capstan/internal/shell/adminc"
	"github.com/capstan-fs/capstan/internal/shell/netaddr"
)

// Warning is one problem of a cluster, with its remedy.
type Warning struct {
	Code     string `json:"code"`     // see codes.go
	Severity string `json:"severity"` // warn: service continues; error: I/O is blocked or data is at risk
	Subject  string `json:"subject"`  // osd.1, rank 0, mon.b, cluster
	What     string `json:"what"`     // the cause, in a sentence
	Do       string `json:"do"`       // what helps
}

// Report is what `capstan health` shows.
type Report struct {
	Status   string    `json:"status"` // ok, warn, error
	Warnings []Warning `json:"warnings"`
	Note     string    `json:"note,omitempty"`    // what was not checked
	Damaged  []Damage  `json:"damaged,omitempty"` // the objects of OBJECT_DAMAGED

	Encryption *EncryptedPlaces `json:"encryption,omitempty"` // nil if no daemon has a secret

	delayed bool // see findings
}

// Exit returns the exit status that monitoring plugins expect: 0 ok, 1 warn, 2 error.
func (h *Report) Exit() int {
	return slices.Index([]string{"ok", sevWarn, sevError}, h.Status)
}

// Check asks the monitors, the daemons and this host's mounts. Dir is as for connect.Env.Admin.
func Check(ctx context.Context, e *connect.Env, dir string) (*Report, error) {
	s, err := fetchStatus(ctx, e)
	if err != nil {
		return nil, err
	}
	return s.Check(ctx, e.Admin(ctx, dir)), nil
}

// Check adds what the daemons and this host's mounts say to the monitors' warnings.
func (s *Status) Check(ctx context.Context, c *adminc.Client) *Report {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	c = s.forOneCheck(c)
	found := daemonHealth(ctx, c, localmount.OfCluster(ctx, s.Cluster))
	h := healthOf(slices.Concat(s.Warnings, found.warnings, s.upgradeWarnings(ctx, c)))
	if h.Warnings == nil {
		h.Warnings = []Warning{} // JSON has a list
	}
	h.Damaged = s.damaged
	h.Encryption = found.encrypted
	h.delayed = found.delayed
	explainSpace(ctx, c, h.Warnings)
	cautionBeforeStarts(s.maps.OSD, h.Warnings)
	if c.ClientKey {
		h.Note = connect.DaemonsNotChecked
	}
	if ctx.Err() != nil {
		h.Add(nil, fmt.Sprintf("some daemons were not checked within %v", checkTimeout))
	}
	return h
}

// checkTimeout matters only if more daemons hang than are asked at a time.
const checkTimeout = 10 * time.Second

// forOneCheck returns a client that has the status's maps, and waits only once for a silent daemon.
func (s *Status) forOneCheck(base *adminc.Client) *adminc.Client {
	c := *base
	c.Maps = func() adminc.Maps { return s.maps }
	c.LongWaits = true
	c.Pool = cmp.Or(c.Pool, &admin.Pool{})
	c.Silence = &adminc.Silence{}
	for _, m := range s.Mons {
		if m.State == MonSilent {
			c.Silence.Add(m.Name, fmt.Errorf("%s: %s", m.Name, m.Why))
		}
	}
	for _, name := range s.outOfService() {
		c.Silence.Add(name, fmt.Errorf("%s: it is out of service", name))
	}
	return &c
}

// outOfService lists the daemons that are not worth waiting for: OSDs that are down, and the monitors and
// standbys behind a link that is quarantined.
func (s *Status) outOfService() (names []string) {
	for _, o := range s.OSDs {
		if !o.Up {
			names = append(names, o.Name)
		}
	}
	for name, addr := range s.maps.Addrs() {
		spare := strings.HasPrefix(name, "mon.") || slices.Contains(s.Standbys, name)
		if spare && slices.Contains(s.badLinks, netaddr.Host(addr)) {
			names = append(names, name)
		}
	}
	return names
}

// BeyondMaps returns the warnings that StatusOf does not show: the others of FetchStatus, and those of the
// daemons. It asks no mounts.
func BeyondMaps(ctx context.Context, e *connect.Env) (ofStatus, ofDaemons []Warning, _ error) {
	s, err := fetchStatus(ctx, e)
	if err != nil {
		return nil, nil, err
	}
	c := s.forOneCheck(e.Admin(ctx, ""))
	ofStatus = slices.DeleteFunc(s.Warnings, func(w Warning) bool { return slices.Contains(s.ofMaps, w) })
	ofDaemons = daemonHealth(ctx, c, nil).warnings
	ofDaemons = append(ofDaemons, s.upgradeWarnings(ctx, c)...)
	return ofStatus, ofDaemons, ctx.Err() // a daemon that was not asked would seem to be well
}

func healthOf(list []Warning) *Report {
	sortWarnings(list)
	h := &Report{Status: "ok", Warnings: list}
	for _, w := range list {
		if h.Status != sevError {
			h.Status = w.Severity
		}
	}
	return h
}

// Text formats the report for a terminal.
func (h *Report) Text() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s\n", h.Status)
	for _, w := range h.Warnings {
		printable.Writef(&b, "%-5s %-15s %s: %s\n      → %s\n", w.Severity, w.Code, w.Subject, w.What, w.Do)
	}
	b.WriteString(DamageText(h.Damaged))
	if h.Note != "" {
		fmt.Fprintf(&b, "note: %s\n", h.Note)
	}
	return b.String()
}
