package server

import (
	"context"
	"encoding/json"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// allowSnapshots asks the monitors once. The rank sees their consent in the FSMap, and asks again until
// it has that or a refusal.
func (d *Daemon) allowSnapshots() {
	ctx, cancel := context.WithTimeout(d.ctx, 5*time.Second)
	defer cancel()
	r, err := d.mon.Call(ctx, &wire.MonCommand{Args: []byte(`["fs","allow-snapshots"]`)})
	if err != nil {
		d.log.Warn().Err(err).Msg("cannot ask the monitors to allow snapshots")
	} else if rep, ok := r.(*wire.MonCommandReply); ok && rep.Errno != 0 && rep.Errno != uint32(syscall.EAGAIN) {
		reason := rep.Text
		if rep.Errno == uint32(syscall.EINVAL) { // they do not know the command
			reason = "snapshots need version 0.3.0: upgrade the monitors"
		}
		d.enter(mds.Event{Kind: mds.SnapshotsRefused, Reason: reason})
	}
}

// reportEvents adds texts to the monitors' event log. The rank has logged them too.
func (d *Daemon) reportEvents(command string, texts []string) {
	ctx, cancel := context.WithTimeout(d.ctx, time.Minute)
	defer cancel()
	args, err := json.Marshal(append([]string{command}, texts...))
	if err == nil {
		_, err = d.mon.Call(ctx, &wire.MonCommand{Args: args})
	}
	if err != nil {
		d.log.Warn().Err(err).Msg("cannot add to the cluster's events")
	}
}

func (d *Daemon) reportClientEvents(events []mds.ClientEvent) {
	var words []string
	for _, e := range events {
		words = append(words, e.Mount, e.Text)
	}
	d.reportEvents("client-events", words)
}
