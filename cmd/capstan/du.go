package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"cmp"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/treestat"
	"github.com/capstan-fs/capstan/internal/app/cluster/report"
	"github.com/capstan-fs/capstan/internal/base/printable"
)

// sayFailure prints the entries that a command cannot handle.
func sayFailure(cmd *cobra.Command) func(path string, err error) {
	return func(path string, err error) {
		cmd.PrintErrln(printable.Escape(cmp.Or(path, ".") + ": " + strings.ReplaceAll(err.Error(), "\n", "; ")))
	}
}

func directoryOf(args []string) string {
	if len(args) == 0 {
		return "."
	}
	return args[0]
}

func duCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "du [PATH...]", Short: "Show what takes the space, largest first", Args: cobra.ArbitraryArgs,
		Long: `It reads the totals that each directory keeps, and walks no files. Sizes are those that quotas count:
holes are included, and a hard-linked file counts only under its oldest name. It needs no key.`}
	du := &treestat.Du{OnError: sayFailure(cmd)}
	cmd.Flags().IntVarP(&du.Depth, "depth", "d", 1, "list directories down to so many levels below PATH")
	cmd.Flags().IntVar(&du.Rows, "rows", 30, "show so many of the largest, or 0 for all")
	cmd.Flags().BoolVarP(&du.All, "all", "a", false, "list files too")
	summarize := cmd.Flags().BoolP("summarize", "s", false, "show only each PATH itself")
	exclusive(cmd, "--summarize shows no subdirectories", "summarize", "depth")
	cmd.Flags().BoolP("human-readable", "h", false, "accepted as by du(1); sizes always have units")
	cmd.Flags().Bool("help", false, "help for du") // or else it would claim -h
	order := cmd.Flags().String("sort", "bytes", "sort by bytes or files")
	return snapVerb(cmd, duTable, func(ctx context.Context, args []string) (*treestat.Largest, error) {
		switch {
		case *order != "bytes" && *order != "files":
			return nil, fmt.Errorf("cannot sort by %q: choose bytes or files", *order)
		case du.Depth < 0:
			return nil, errors.New("--depth cannot be negative")
		case du.Rows < 0 || du.Rows > treestat.MaxRows:
			return nil, fmt.Errorf("--rows must be from 0 to %d", treestat.MaxRows)
		}
		du.ByFiles, du.Rows = *order == "files", cmp.Or(du.Rows, treestat.MaxRows)
		if *summarize {
			du.Depth = 0
		}
		if len(args) == 0 {
			args = []string{"."}
		}
		largest, err := du.Run(ctx, args...)
		if largest != nil && !cmd.Flags().Changed("json") {
			cmd.PrintErrln("note: a file with hard links counts only under its oldest name; du(1) counts it under any")
		}
		return largest, partly(err, largest != nil && ctx.Err() == nil)
	})
}

func duTable(b *strings.Builder, largest *treestat.Largest) {
	b.WriteString("SIZE\tFILES\tPATH\n")
	for _, u := range append([]treestat.Usage{largest.Total}, largest.Rows...) {
		printable.Writef(b, "%s\t%d\t%s\n", report.Size(u.Bytes), u.Files, u.Path)
	}
	if largest.More {
		b.WriteString("smaller ones are left out: see --rows\n")
	}
}
