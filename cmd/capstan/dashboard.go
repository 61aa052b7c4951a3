package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/dashboard"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
)

func dashboardCmd() *cobra.Command {
	w := where{follow: true}
	var cfg dashboard.Config
	cmd := &cobra.Command{Use: "dashboard", Short: "Serve a read-only web page that shows the cluster", Args: cobra.NoArgs,
		Long: `Serves a page with health, load, servers, disks, pools, recovery, events, waits and locks
until Ctrl-C. Open the address that it prints: it ends with the page's token.`,
		RunE: w.run(func(cmd *cobra.Command, _ []string) error {
			if w.env == nil { // only daemons' sockets were found
				return w.admin.Maps().Err
			}
			d, err := dashboard.Listen(cfg, w.env, w.admin)
			if err != nil {
				return err
			}
			if warning := d.Warning(); warning != nil {
				sayMissing(cmd, warning)
			}
			if _, err := fmt.Fprintln(cmd.OutOrStdout(), d.URL()); err != nil {
				return err
			}
			return d.Serve(cmd.Context())
		})}
	w.addCluster(cmd)
	cmd.Flags().StringVar(&cfg.Listen, "listen", dashboard.DefaultListen, "`address` to serve on; port 0 takes a free one")
	cmd.Flags().StringVar(&cfg.TokenFile, "token-file", "", "keep the token in this `file`, created if missing, and do not print it")
	cmd.Flags().StringVar(&cfg.CertFile, "tls-cert", "", "serve HTTPS with the certificate in this PEM `file`")
	cmd.Flags().StringVar(&cfg.KeyFile, "tls-key", "", "PEM `file` with the certificate's key")
	cmd.MarkFlagsRequiredTogether("tls-cert", "tls-key")
	return cmd
}

// serveDemoDashboard serves a dashboard until ctx ends. It returns its address, or why there is
// none: the demo is of use without it.
func serveDemoDashboard(ctx context.Context, env *connect.Env) string {
	d, err := dashboard.Listen(dashboard.Config{Listen: "127.0.0.1:0"}, env, env.FollowAdmin(ctx, ""))
	if err != nil {
		return fmt.Sprintf("none: %v", err)
	}
	go func() {
		if err := d.Serve(ctx); err != nil {
			env.Log.Error().Err(err).Msg("the dashboard has stopped")
		}
	}()
	return d.URL()
}
