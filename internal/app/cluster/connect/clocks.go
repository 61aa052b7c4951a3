package connect

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

const clocksLimit = 10 * time.Second

// reading is one monitor's answer. A follower before version 0.6.0 answers without a time.
type reading struct {
	now time.Time
	err error
}

// MonitorClocks reads the clocks of a majority of the monitors.
func (e *Env) MonitorClocks(ctx context.Context, mons *clustermap.MonMap) ([]time.Time, error) {
	if mons == nil {
		return nil, errors.New("the monitors have not sent their map")
	}
	ctx, cancel := context.WithTimeout(ctx, clocksLimit)
	defer cancel()
	readings := make(chan reading, len(mons.Mons))
	for _, m := range mons.Mons {
		go func() {
			now, err := e.readClock(ctx, mons.Cluster, m.Addr)
			if err != nil {
				err = fmt.Errorf("mon.%s: %w", m.Name, err)
			}
			readings <- reading{now, err}
		}()
	}
	return clocksOfMajority(readings, len(mons.Mons))
}

func clocksOfMajority(readings <-chan reading, monitors int) (clocks []time.Time, _ error) {
	var failures []error
	for answers := 0; answers <= monitors/2; {
		if answers+len(failures) == monitors {
			return nil, fmt.Errorf("only %d of %d monitors have told their time: %w", answers, monitors, errors.Join(failures...))
		}
		r := <-readings
		if r.err != nil {
			failures = append(failures, r.err)
			continue
		}
		answers++
		if !r.now.IsZero() {
			clocks = append(clocks, r.now)
		}
	}
	return clocks, nil
}

func (e *Env) readClock(ctx context.Context, cluster wire.UUID, addr string) (now time.Time, _ error) {
	self := msgr.Peer{Instance: NewInstance(wire.KindClient, 0), Cluster: cluster}
	caller, err := msgr.DialCaller(ctx, e.Net, addr, self, nil)
	if err != nil {
		return now, err
	}
	defer caller.Close()
	answer, _, err := caller.Call(ctx, &wire.MonCommand{Args: []byte(`["time"]`)})
	if reply, ok := answer.(*wire.MonCommandReply); ok && reply.Errno == 0 && reply.Text == "" {
		err = json.Unmarshal(reply.JSON, &now)
	}
	return now, err
}
