package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/inspect"
	"github.com/capstan-fs/capstan/cmd/capstan/internal/repair"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/internal/app/shares"
	"github.com/capstan-fs/capstan/internal/shell/adminc"
	"github.com/capstan-fs/capstan/internal/shell/conf"
)

// exitError ends the program with a status of its own; what there was to say was said.
type exitError int

func (e exitError) Error() string { return fmt.Sprintf("exit status %d", int(e)) }

func healthCmd() *cobra.Command {
	var f confFlags
	var asJSON, docs bool
	cmd := &cobra.Command{Use: "health", Short: "Report problems and how to fix them", Args: cobra.NoArgs,
		Long: "Reports problems and how to fix them.\n\nExit status: 0 healthy, 1 warnings, 2 errors, 3 no monitor answers.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if docs {
				return health.WriteDocs(cmd.OutOrStdout())
			}
			env, err := f.tool()
			if err != nil {
				return err
			}
			h, err := health.Check(cmd.Context(), env, filepath.Dir(conf.Find(f.path)))
			if err != nil {
				sayMissing(cmd, err)
				return exitError(3)
			}
			shares.Check(cmd.Context(), env, h)
			repair.FindPaths(cmd.Context(), env, h.Damaged)
			if asJSON {
				err = printJSON(cmd, h)
			} else {
				_, err = fmt.Fprint(cmd.OutOrStdout(), h.Text())
			}
			if err == nil && h.Exit() != 0 {
				err = exitError(h.Exit())
			}
			return err
		}}
	f.add(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	cmd.Flags().BoolVar(&docs, "docs", false, "print the reference page as Markdown")
	return cmd
}

// pgQueryCmd shows one PG as the monitors and every OSD see it.
func pgQueryCmd() *cobra.Command {
	var f confFlags
	var asJSON bool
	cmd := &cobra.Command{Use: "query PG", Short: "Show a PG as the monitors and OSDs see it", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			env, err := f.tool()
			if err != nil {
				return err
			}
			q, err := inspect.QueryPG(cmd.Context(), env, filepath.Dir(conf.Find(f.path)), args[0])
			if err != nil {
				return err
			}
			repair.FindPaths(cmd.Context(), env, q.Damaged)
			b, err := json.Marshal(q)
			if err != nil {
				return err
			}
			return show(cmd, b, asJSON)
		}}
	f.add(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

// osdPerfCmd shows how fast the OSDs are.
func osdPerfCmd() *cobra.Command {
	var w where
	cmd := &cobra.Command{Use: "perf", Short: "Show operation and commit latency of the OSDs", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := w.open(cmd); err != nil {
				return err
			}
			var rows []json.RawMessage
			var missing []error
			for _, a := range adminc.Survey[json.RawMessage](cmd.Context(), w.admin, w.admin.Names("osd."), "perf") {
				if a.Err != nil {
					missing = append(missing, a.Err)
				} else {
					rows = append(rows, a.Value)
				}
			}
			if err := errors.Join(append(missing, w.admin.Maps().Err)...); err != nil && rows == nil {
				return err
			}
			sayMissing(cmd, missing...)
			b, err := json.Marshal(rows)
			if err != nil {
				return err
			}
			return show(cmd, b, w.json)
		}}
	w.add(cmd)
	return cmd
}
