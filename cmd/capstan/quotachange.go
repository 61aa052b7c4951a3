package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/quotas"
	"github.com/capstan-fs/capstan/internal/app/cluster/report"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/base/units"
	"github.com/capstan-fs/capstan/wire"
)

// quotaChange changes the limits of users and groups, and prints those that result.
type quotaChange struct {
	cmd   *cobra.Command
	tree  *quotas.Tree
	outer string // the counted tree around a directory that is not counted yet

	removes bool // so every former limit is worth telling
}

func beginQuotaChange(cmd *cobra.Command, dir string) (c *quotaChange, err error) {
	c = &quotaChange{cmd: cmd}
	if c.tree, err = quotas.OpenTree(dir); err == nil && !c.tree.Counted {
		c.outer, err = quotas.OuterTree(dir)
	}
	return c, err
}

func (c *quotaChange) warnOfNesting() {
	if c.outer != "" {
		warnf(c.cmd, "%s now starts a counted tree inside that of %s. The limits of both apply, "+
			"so to raise a limit of %[2]s, set it there.", c.tree.Dir, c.outer)
	}
}

func (c *quotaChange) printCounting() error {
	c.warnOfNesting()
	r, err := quotas.Read(c.tree.Dir)
	if err != nil {
		return err
	}
	hasEnded := func(a quotas.Amount) bool { return !a.GraceEnds.IsZero() && a.GraceEnds.Before(time.Now()) }
	stopped := 0
	for _, row := range slices.Concat(r.Users, r.Groups, r.Directories) {
		if hasEnded(row.Bytes) || hasEnded(row.Files) {
			stopped++
		}
	}
	if stopped > 0 {
		warnf(c.cmd, "%d users, groups or directories have been over a soft limit for longer than the grace period, and cannot write; "+
			"`capstan quota report` lists them", stopped)
	}
	_, err = printable.Fprintf(c.cmd.OutOrStdout(), "%s counts users and groups, with a grace period of %v\n",
		c.tree.Dir, units.Interval(time.Duration(r.GraceSeconds)*time.Second))
	return err
}

func (c *quotaChange) store(rows ...wire.OwnerQuota) error {
	var old []wire.OwnerQuota
	for _, row := range rows {
		old = append(old, c.tree.Present.Applying(row.Owner))
	}
	if err := c.tree.Store(rows); err != nil {
		return err
	}
	if len(rows) == 0 {
		return nil
	}
	c.warnOfNesting()
	if err := c.print(rows); err != nil {
		return err
	}
	owners := quotas.NewOwners()
	for i, row := range rows {
		next := c.tree.Present.Applying(row.Owner)
		if c.removes && old[i].Own || lifts(old[i].Hard, next.Hard) || lifts(old[i].Soft, next.Soft) {
			warnf(c.cmd, "%s had these limits: %s", owners.Describe(row.Owner), limitsText(old[i].Hard, old[i].Soft))
		}
	}
	return c.warnOfStopped(rows)
}

func (c *quotaChange) preview(rows ...wire.OwnerQuota) error {
	for _, row := range rows {
		c.tree.Present[row.Owner] = row
	}
	if err := c.print(rows); err != nil || !c.tree.Counted {
		return err
	}
	return c.warnOfStopped(rows)
}

func (c *quotaChange) print(rows []wire.OwnerQuota) error {
	owners, ids := quotas.NewOwners(), map[wire.OwnerKind][]string{}
	for _, row := range rows {
		ids[row.Owner.Kind()] = append(ids[row.Owner.Kind()], decimal(row.Owner.ID()))
	}
	owners.Users.Preload(ids[wire.OwnerUser])
	owners.Groups.Preload(ids[wire.OwnerGroup])
	var b strings.Builder
	for _, row := range rows {
		row = c.tree.Present.Applying(row.Owner)
		text := limitsText(row.Hard, row.Soft)
		if !row.Own && !row.Hard.Plus(row.Soft).IsZero() {
			text += ", as the default user"
		}
		printable.Writef(&b, "%s in %s: %s\n", owners.Describe(row.Owner), c.tree.Dir, text)
	}
	_, err := io.WriteString(c.cmd.OutOrStdout(), b.String())
	return err
}

// storeImport prints only the rows that differ.
func (c *quotaChange) storeImport(rows []wire.OwnerQuota, dryRun bool) error {
	listed := len(rows)
	rows = slices.DeleteFunc(rows, func(row wire.OwnerQuota) bool { return row == c.tree.Present.Applying(row.Owner) })
	isTiny := func(bytes uint64) bool { return bytes > 0 && bytes < 1024 }
	if slices.ContainsFunc(rows, func(row wire.OwnerQuota) bool { return isTiny(row.Hard.Bytes) || isTiny(row.Soft.Bytes) }) {
		warnf(c.cmd, "a size without a unit means bytes, and some limits are below 1 KiB; give a unit, as in 500G")
	}
	apply, outcome := c.store, "changed"
	if dryRun {
		apply, outcome = c.preview, "would change"
	}
	if err := apply(rows...); err != nil {
		return err
	}
	_, err := fmt.Fprintf(c.cmd.OutOrStdout(), "%d %s, %d unchanged\n", len(rows), outcome, listed-len(rows))
	return err
}

func setDirectoryQuota(cmd *cobra.Command, dir string, limits quotas.Limits) error {
	old, err := quotas.OfDirectory(dir)
	if err != nil {
		return err
	}
	if err := quotas.SetDirectory(dir, limits); err != nil {
		return err
	}
	q, err := quotas.OfDirectory(dir)
	if err != nil {
		return fmt.Errorf("the quota was set, but cannot be shown: %w", err)
	}
	if _, err := printable.Fprintf(cmd.OutOrStdout(), "directory %s: %s\n", dir, limitsText(q.Hard, q.Soft)); err != nil {
		return err
	}
	if lifts(old.Hard, q.Hard) || lifts(old.Soft, q.Soft) {
		warnf(cmd, "the directory itself had these limits: %s", limitsText(old.Hard, old.Soft))
	}
	if name := volumeAt(dir); name != "" && old.Hard.Bytes != 0 && q.Hard.Bytes == 0 {
		warnf(cmd, "without a limit on bytes this is no longer the volume %s: set one with `capstan quota set --bytes`", name)
	}
	used, err := quotas.UsedBelow(dir)
	if over := excess(used, q.Hard); over != "" {
		warnf(cmd, "%s holds %s, so nobody can write there; to limit one user, remove this limit and add --user", dir, over)
	} else if over := excess(used, q.Soft); over != "" {
		warnf(cmd, "%s holds %s, so nobody can write there once the grace period has ended", dir, over)
	}
	return err
}

func lifts(old, next wire.QuotaAmount) bool {
	return old.Bytes != 0 && next.Bytes == 0 || old.Files != 0 && next.Files == 0
}

// excess names the usage that has reached its limit, or returns "".
func excess(used, limit wire.QuotaAmount) string {
	switch {
	case limit.Bytes != 0 && used.Bytes >= limit.Bytes:
		return report.Size(used.Bytes)
	case limit.Files != 0 && used.Files >= limit.Files:
		return decimal(used.Files) + " files"
	}
	return ""
}

// warnOfStopped names the owners whom changed limits keep from writing.
func (c *quotaChange) warnOfStopped(changed []wire.OwnerQuota) error {
	const shown = 10
	rows, allCounted, err := quotas.Usage(c.tree.Dir)
	if err == nil && !allCounted {
		warnf(c.cmd, "%s is still being counted, so owners may be over their limits already: see `capstan quota report --all` afterwards",
			c.tree.Dir)
	}
	isChanged := map[wire.Owner]bool{}
	for _, row := range changed {
		isChanged[row.Owner] = true
	}
	owners, stopped := quotas.NewOwners(), 0
	for _, row := range rows {
		followsDefault := !row.Own && row.Owner.Kind() == wire.OwnerUser && isChanged[wire.DefaultUser]
		limits := c.tree.Present.Applying(row.Owner) // a preview has not stored them
		over, when := excess(row.Used, limits.Hard), ""
		if over == "" {
			over, when = excess(row.Used, limits.Soft), " once the grace period has ended"
		}
		if over == "" || !isChanged[row.Owner] && !followsDefault {
			continue
		}
		if stopped++; stopped <= shown {
			warnf(c.cmd, "%s has %s in %s, and so cannot write there%s", owners.Describe(row.Owner), over, c.tree.Dir, when)
		}
	}
	if stopped > shown {
		warnf(c.cmd, "%d more have reached a limit: see `capstan quota report --all`", stopped-shown)
	}
	return err
}

func limitsText(hard, soft wire.QuotaAmount) string {
	part := func(hard, soft uint64, noun string, format func(uint64) string) string {
		text := "no limit on " + noun
		if hard != 0 {
			text = format(hard)
		}
		if soft != 0 {
			text += " (soft " + format(soft) + ")"
		}
		return text
	}
	files := func(n uint64) string { return decimal(n) + " files" }
	return part(hard.Bytes, soft.Bytes, "bytes", report.Size) + ", " + part(hard.Files, soft.Files, "files", files)
}
