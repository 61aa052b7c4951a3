package server

import (
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/agreedtime"
	"github.com/capstan-fs/capstan/wire"
)

// answerTime answers the command "time", for which the core has no clock. It returns nil for any other.
func answerTime(m *wire.MonCommand) *wire.MonCommandReply {
	var words []string
	if json.Unmarshal(m.Args, &words) != nil || !slices.Equal(words, []string{"time"}) {
		return nil
	}
	return &wire.MonCommandReply{JSON: fmt.Appendf(nil, "%q", time.Now().UTC().Format(time.RFC3339Nano))}
}

const (
	compareClocksEvery = 10 * time.Second
	// The clocks are also compared at once if this one steps, or while there is no agreement.
	watchClockEvery = 500 * time.Millisecond
)

func (d *Daemon) uptime() int64 { return int64(time.Since(d.started)) }

// timeOfDay is this monitor's clock, unless a majority of the monitors overrules it.
func (d *Daemon) timeOfDay() time.Time {
	now, _ := d.agreed.Correct(time.Now(), d.uptime())
	return now
}

// stampTime passes the agreed time on to an MDS.
func (d *Daemon) stampTime(m wire.Message) {
	if ack, ok := m.(*wire.MDSBeaconAck); ok {
		if now, agreed := d.agreed.At(d.uptime()); agreed {
			ack.AgreedUnixMs = now.UnixMilli()
		}
	}
}

// watchClocks runs on every monitor, since each signs certificates and may lead next.
func (d *Daemon) watchClocks() {
	var compared time.Time
	var own agreedtime.Reference
	for more := true; more; more = d.sleep(watchClockEvery) {
		expected, _ := own.At(d.uptime())
		_, agreed := d.agreed.At(d.uptime())
		pause := time.Since(compared)
		if time.Since(expected).Abs() > agreedtime.Tolerance || pause > compareClocksEvery || !agreed && pause > askTimeout {
			compared = time.Now()
			own.Set(compared, d.uptime())
			d.compareClocks()
		}
	}
}

// compareClocks keeps the last agreement while too few monitors answer for another.
func (d *Daemon) compareClocks() {
	others := d.others()
	if current := d.fsm.now().Mon.Mons; len(current) > 0 { // the configuration may name former ones
		others = slices.DeleteFunc(slices.Clone(current), func(in clustermap.MonInfo) bool { return in.Name == d.cfg.Name })
	}
	readings := make([]agreedtime.Reference, len(others))
	var asking sync.WaitGroup
	for i, in := range others {
		asking.Go(func() {
			if now, ok := d.askTime(in.Addr); ok {
				readings[i].Set(now, d.uptime())
			}
		})
	}
	asking.Wait()
	uptime, clocks := d.uptime(), []time.Time{time.Now().Round(0)}
	for i := range readings {
		if now, ok := readings[i].At(uptime); ok {
			clocks = append(clocks, now)
		}
	}
	if now, agreed := agreedtime.Of(clocks, len(others)+1); agreed {
		d.agreed.Set(now, uptime)
	} else if len(clocks) > len(others) {
		d.agreed.Clear()
	}
}

// askTime reports false for a monitor that is down, or that tells its time only while it leads.
func (d *Daemon) askTime(addr string) (now time.Time, ok bool) {
	answer, err := d.ask(addr, &wire.MonCommand{Args: []byte(`["time"]`)})
	reply, ok := answer.(*wire.MonCommandReply)
	if err != nil || !ok || reply.Errno != 0 {
		return now, false
	}
	err = json.Unmarshal(reply.JSON, &now)
	return now, err == nil
}
