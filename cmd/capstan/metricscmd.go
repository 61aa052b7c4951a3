package main

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/internal/cluster"
	"github.com/capstan-fs/capstan/internal/metrics"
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
			addr, err := cluster.MetricsOf(cmd.Context(), w.find(), args[0])
			if err != nil {
				return err
			}
			c := http.Client{Timeout: 10 * time.Second}
			r, err := c.Get("http://" + addr + "/metrics")
			if err != nil {
				return err
			}
			defer r.Body.Close()
			if r.StatusCode != http.StatusOK {
				return fmt.Errorf("%s: %s", addr, r.Status)
			}
			_, err = io.Copy(cmd.OutOrStdout(), r.Body)
			return err
		}}
	cmd.Flags().StringVar(&w.dir, "dir", "", "`directory` above the daemons' data (default: that of --conf)")
	cmd.Flags().StringVar(&w.conf, "conf", "", confHelp)
	cmd.Flags().BoolVar(&docs, "docs", false, "print the reference page as Markdown")
	return cmd
}
