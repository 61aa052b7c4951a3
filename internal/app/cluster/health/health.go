// Package health implements `capstan status` and `capstan health`. Start at the table in codes.go.
package health

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/shell/admin"
	"github.com/capstan-fs/capstan/internal/shell/adminc"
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
}

// Exit returns the exit status that monitoring plugins expect: 0 ok, 1 warn, 2 error.
func (h *Report) Exit() int {
	return slices.Index([]string{"ok", sevWarn, sevError}, h.Status)
}

// Check asks the monitors, the daemons and this host's mounts. Dir is as for connect.Env.Admin.
func Check(ctx context.Context, e *connect.Env, dir string) (*Report, error) {
	s, err := FetchStatus(ctx, e)
	if err != nil {
		return nil, err
	}
	return s.Check(ctx, e.Admin(ctx, dir)), nil
}

// Check adds what the daemons and this host's mounts say to the monitors' warnings.
func (s *Status) Check(ctx context.Context, c *adminc.Client) *Report {
	ofDaemons, encrypted := daemonHealth(ctx, c, func() []localmount.Info { return localmount.OfCluster(ctx, s.Cluster) })
	h := healthOf(slices.Concat(s.Warnings, ofDaemons, s.upgradeWarnings(ctx, c)))
	if h.Warnings == nil {
		h.Warnings = []Warning{} // JSON has a list
	}
	h.Damaged, h.Encryption = s.damaged, encrypted
	explainSpace(ctx, c, h.Warnings)
	if c.ClientKey {
		h.Note = connect.DaemonsNotChecked
	}
	return h
}

// BeyondMaps returns the warnings that StatusOf does not show: the others of FetchStatus, and those of the
// daemons. It asks no mounts.
func BeyondMaps(ctx context.Context, e *connect.Env) (ofStatus, ofDaemons []Warning, _ error) {
	s, err := FetchStatus(ctx, e)
	if err != nil {
		return nil, nil, err
	}
	c := e.Admin(ctx, "")
	c.LongWaits, c.Pool = true, &admin.Pool{}
	ofStatus = slices.DeleteFunc(s.Warnings, func(w Warning) bool { return slices.Contains(s.ofMaps, w) })
	ofDaemons, _ = daemonHealth(ctx, c, func() []localmount.Info { return nil })
	ofDaemons = append(ofDaemons, s.upgradeWarnings(ctx, c)...)
	return ofStatus, ofDaemons, cmp.Or(c.Maps().Err, ctx.Err()) // a daemon that was not asked would seem to be well
}

func healthOf(list []Warning) *Report {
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
