package main

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/internal/base/accounts"

	"github.com/spf13/cobra"

	"cmp"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/quotas"
	"github.com/capstan-fs/capstan/internal/app/cluster/report"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/base/userxattr"
	"github.com/capstan-fs/capstan/wire"
)

// quotaRows limits each table, because each name may cost a query to a directory service.
const quotaRows = 100

func quotaReportCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "report PATH", Short: "Show the limits that apply at a path, and who uses what", Args: cobra.ExactArgs(1),
		Long: `First come the limits that your writes at PATH count against, the tightest first. Then it lists users,
groups and directories of the counted tree in which PATH lies, largest first. Outside of one, it
walks PATH and lists the quotas of directories. Only root sees the usage of others.`}
	all := cmd.Flags().Bool("all", false, "show more than 100 rows of each table")
	text := func(b *strings.Builder, r *quotas.Report) { writeQuotaReport(b, r, *all) }
	return snapVerb(cmd, text, func(_ context.Context, args []string) (*quotas.Report, error) { return quotas.Read(args[0]) })
}

func writeQuotaReport(b *strings.Builder, r *quotas.Report, all bool) {
	owners := quotas.NewOwners()
	writeEffectiveLimits(b, r.Limits, owners)
	switch {
	case !r.Accounting:
		b.WriteString("users and groups are not counted here: see `capstan quota on`\n")
	case r.TooManyOwners:
		b.WriteString("there are too many users and groups here, so none is counted or limited\n")
	case r.Counted < r.Inodes:
		printable.Writef(b, "still counting: %d of %d files and directories are done\n", r.Counted, r.Inodes)
	}
	table := func(title string, rows []quotas.Row, name func(quotas.Row) string) {
		for i, row := range rows {
			if i == 0 {
				b.WriteString(title + "\tUSED\tSOFT\tLIMIT\tFILES\tSOFT\tLIMIT\tGRACE\n")
			} else if i == quotaRows && !all {
				printable.Writef(b, "and %d more: add --all\n", len(rows)-i)
				break
			}
			printable.Writef(b, "%s\t", name(row))
			b.WriteString(quotaCells(row.Bytes, report.Size) + quotaCells(row.Files, decimal) + graceLeft(row) + "\n")
		}
	}
	accountTable := func(title string, rows []quotas.Row, directory *accounts.Directory) {
		var ids []string
		for i := 0; i < len(rows) && (all || i < quotaRows); i++ {
			ids = append(ids, decimal(rows[i].ID))
		}
		directory.Preload(ids)
		table(title, rows, func(row quotas.Row) string { return directory.Name(uint32(row.ID)) })
	}
	accountTable("USER", r.Users, owners.Users)
	accountTable("GROUP", r.Groups, owners.Groups)
	table("DIRECTORY", r.Directories, func(row quotas.Row) string { return row.Path })
}

func writeEffectiveLimits(b *strings.Builder, limits []userxattr.Limit, owners quotas.Owners) {
	switch {
	case limits == nil:
		b.WriteString("this mount is too old to show the limits that were set further up\n")
	case len(limits) > 0:
		b.WriteString("LIMITS ON YOU HERE\tUSED\tSOFT\tLIMIT\tFILES\tSOFT\tLIMIT\tGRACE\n")
		defer b.WriteString("\n")
	}
	for _, limit := range limits {
		name := cmp.Or(limit.Path, "a directory above")
		switch limit.Kind {
		case userxattr.OfUser:
			name = owners.Describe(wire.UserOwner(uint32(limit.ID))) + " in " + name
		case userxattr.OfGroup:
			name = owners.Describe(wire.GroupOwner(uint32(limit.ID))) + " in " + name
		default:
			name = "all of " + name
		}
		printable.Writef(b, "%s\t", name)
		grace := graceLeft(quotas.Row{Bytes: limit.Bytes, Files: limit.Files})
		b.WriteString(quotaCells(limit.Bytes, report.Size) + quotaCells(limit.Files, decimal) + grace + "\n")
	}
}

func decimal(n uint64) string { return strconv.FormatUint(n, 10) }

func quotaCells(a quotas.Amount, format func(uint64) string) string {
	limit := func(n uint64) string {
		if n == 0 {
			return "-\t"
		}
		return format(n) + "\t"
	}
	return format(a.Used) + "\t" + limit(a.Soft) + limit(a.Limit)
}

func graceLeft(row quotas.Row) string {
	end := row.Bytes.GraceEnds
	if files := row.Files.GraceEnds; end.IsZero() || !files.IsZero() && files.Before(end) {
		end = files
	}
	switch {
	case end.IsZero():
		return "-"
	case time.Until(end) <= 0:
		return "expired"
	}
	return "until " + end.Format(time.DateTime)
}
