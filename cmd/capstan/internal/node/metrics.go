package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/capstan-fs/capstan/internal/base/metrics"
	"github.com/capstan-fs/capstan/internal/shell/adminc"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

// serveMetrics serves the metrics of all daemons of this server on metrics_listen. An address
// that cannot be used is logged, and does not keep the daemons from running.
func (s *server) serveMetrics(ctx context.Context) *metrics.Server {
	srv, err := metrics.ListenHost(s.env.Conf.MetricsListen, func() map[string]string {
		c := s.env.Admin(ctx, s.state.dir)
		c.Maps = func() adminc.Maps { return adminc.Maps{Err: errors.ErrUnsupported} } // sockets only
		texts := map[string]string{}
		for _, a := range adminc.Survey[string](ctx, c, s.daemonNames(), "metrics") {
			texts[a.Daemon] = a.Value
		}
		return texts
	})
	if err != nil {
		s.env.Log.Error().Err(err).Msg("no metrics are served")
	} else if srv != nil {
		s.env.Log.Info().Str("url", "http://"+srv.Addr()+"/metrics").Msg("metrics")
	}
	return srv
}

// daemonNames lists the daemons that should be running. It reads the saved state, because the one
// in memory is busy while the server waits for the monitors.
func (s *server) daemonNames() []string {
	st, err := loadState(s.state.dir)
	if err != nil {
		s.env.Log.Error().Err(err).Msg("no metrics are served")
		return nil
	}
	var names []string
	for n := range max(int(s.mdsCount.Load()), 1) {
		names = append(names, "mds."+mon.MDSName(st.Name, n+1))
	}
	if st.Monitor {
		names = append(names, "mon."+st.Name)
	}
	for _, d := range st.Disks {
		if d.OSD != wire.NoOSD {
			names = append(names, fmt.Sprintf("osd.%d", d.OSD))
		}
	}
	return names
}
