package main

import (
	"errors"
	"io"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/inspect"
	"github.com/capstan-fs/capstan/internal/base/metrics"
)

func metricsCmd() *cobra.Command {
	var w where
	var docs bool
	cmd := &cobra.Command{Use: "metrics NAME|MOUNTPOINT | --docs", Short: "Print the Prometheus metrics of a daemon or mount", Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case docs && len(args) == 0:
				return metrics.WriteDocs(cmd.OutOrStdout())
			case docs || len(args) == 0:
				return errors.New("metrics: name a daemon (osd.0) or a mountpoint, or give --docs")
			}
			if err := w.openFor(cmd, args[0]); err != nil {
				return err
			}
			text, err := inspect.MetricsOf(cmd.Context(), w.admin, args[0])
			if err != nil {
				return err
			}
			_, err = io.WriteString(cmd.OutOrStdout(), text)
			return err
		}}
	cmd.Flags().StringVar(&w.dir, "dir", "", "`directory` above the daemons' data (default: that of --conf)")
	cmd.Flags().StringVar(&w.conf, "conf", "", confHelp)
	cmd.Flags().BoolVar(&docs, "docs", false, "print the reference page as Markdown")
	return cmd
}
