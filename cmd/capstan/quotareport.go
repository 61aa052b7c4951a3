package main

import (
	"context"
	"os/user"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/internal/app/cluster/report"
	"github.com/capstan-fs/capstan/internal/app/cluster/top"
	"github.com/capstan-fs/capstan/internal/app/quotas"
	"github.com/capstan-fs/capstan/internal/base/printable"
)

// quotaRows limits each table, because each name may cost a query to a directory service.
const quotaRows = 100

func quotaReportCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "report PATH", Short: "List users, groups and directory quotas, largest first", Args: cobra.ExactArgs(1),
		Long: "Reports on the tree with accounting in which PATH lies. Outside of one, it walks PATH\nand lists only the quotas of directories."}
	all := cmd.Flags().Bool("all", false, "show more than 100 rows of each table")
	text := func(b *strings.Builder, r *quotas.Report) { writeQuotaReport(b, r, *all) }
	return snapVerb(cmd, text, func(_ context.Context, args []string) (*quotas.Report, error) { return quotas.Read(args[0]) })
}

func writeQuotaReport(b *strings.Builder, r *quotas.Report, all bool) {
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
	userName := top.UserNames()
	table("USER", r.Users, func(row quotas.Row) string { return userName(uint32(row.ID)) })
	table("GROUP", r.Groups, func(row quotas.Row) string {
		if g, err := user.LookupGroupId(decimal(row.ID)); err == nil {
			return g.Name
		}
		return decimal(row.ID)
	})
	table("DIRECTORY", r.Directories, func(row quotas.Row) string { return row.Path })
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
