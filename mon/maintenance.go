package mon

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/wire"
)

// MaxHold is the longest time for which a server's data can be held in place.
const MaxHold = 30 * 24 * time.Hour

// Maintenance is the planned work on one server.
type Maintenance struct {
	_msgpack   struct{} `msgpack:",as_array"`
	Server     string
	HeldUntil  int64 // Unix time in seconds; until then, its OSDs are not marked out
	MDSStopped bool
	Retirement Retirement
	Reweights  []OSDReweight // as they were before the retirement
}

func (m Maintenance) retires() bool { return m.Retirement != "" }

// MaintenanceRow is one entry of the answer to "server maintenance".
type MaintenanceRow struct {
	Server     string     `json:"server"`
	HeldUntil  time.Time  `json:"held_until,omitzero"`
	MDSStopped bool       `json:"mds_stopped,omitempty"`
	Retirement Retirement `json:"retirement,omitempty"`
}

// maintenanceOf returns the zero value, with the name, if no work is planned.
func (t ServerTable) maintenanceOf(server string) Maintenance {
	if i := slices.IndexFunc(t.Maintenance, func(m Maintenance) bool { return m.Server == server }); i >= 0 {
		return t.Maintenance[i]
	}
	return Maintenance{Server: server}
}

func (t *ServerTable) setMaintenance(m Maintenance) {
	t.Maintenance = slices.DeleteFunc(slices.Clone(t.Maintenance), func(o Maintenance) bool { return o.Server == m.Server })
	if m.HeldUntil != 0 || m.MDSStopped || m.Retirement != "" {
		t.Maintenance = append(t.Maintenance, m)
	} else if len(t.Maintenance) == 0 {
		t.Maintenance = nil
	}
}

func errNoServer(name string) error {
	return refuse(ENOENT, "no server %q: `capstan server ls` lists them", name)
}

// editMaintenance lets change edit the record of each server.
func (e *edit) editMaintenance(servers []string, change func(*Maintenance) error) error {
	t := e.serverTable()
	for _, name := range servers {
		if t.named(name) < 0 {
			return errNoServer(name)
		}
		m := t.maintenanceOf(name)
		if err := change(&m); err != nil {
			return err
		}
		t.setMaintenance(m)
	}
	return nil
}

// notifyServers begins an epoch of the MonMap, upon which each server asks for its record.
func (e *edit) notifyServers() { e.monMap() }

// osdsOf lists the OSDs that the servers run, or ran last.
func (s State) osdsOf(servers ...string) (osds []wire.OSDID) {
	for _, server := range s.table().Servers {
		if !slices.Contains(servers, server.Name) {
			continue
		}
		for _, d := range server.Disks {
			if _, exists := s.OSD.OSDs[d.OSD]; exists && !s.movedAway(d.OSD, server.Name) {
				osds = append(osds, d.OSD)
			}
		}
	}
	return osds
}

// ServerHold keeps the OSDs of servers from being marked out until a time. Zero ends the hold.
type ServerHold struct {
	_msgpack struct{} `msgpack:",as_array"`
	Servers  []string
	Until    int64 // Unix time in seconds
}

func (c *ServerHold) String() string {
	if c.Until == 0 {
		return "end the hold of server " + strings.Join(c.Servers, ", ")
	}
	return fmt.Sprintf("hold server %s until %s", strings.Join(c.Servers, ", "), time.Unix(c.Until, 0).UTC().Format(time.RFC3339))
}

func (c *ServerHold) apply(e *edit) error {
	return e.editMaintenance(c.Servers, func(m *Maintenance) error {
		m.HeldUntil = c.Until
		return nil
	})
}

// ServerMDS tells servers to stop their MDS daemons, or to run them again.
type ServerMDS struct {
	_msgpack struct{} `msgpack:",as_array"`
	Servers  []string
	Stopped  bool
}

func (c *ServerMDS) String() string {
	if c.Stopped {
		return "stop the MDS of server " + strings.Join(c.Servers, ", ")
	}
	return "start the MDS of server " + strings.Join(c.Servers, ", ")
}

func (c *ServerMDS) apply(e *edit) error {
	e.notifyServers()
	return e.editMaintenance(c.Servers, func(m *Maintenance) error {
		m.MDSStopped = c.Stopped
		return nil
	})
}

// SetUnixTime gives the leader the time of day in seconds. Only holds use it, because they must
// outlast this leader and its clock.
func (l *Leader) SetUnixTime(seconds int64) { l.unixTime = seconds }

// heldOSDs lists the OSDs that may not be marked out now.
func (l *Leader) heldOSDs() []wire.OSDID {
	var held []string
	for _, m := range l.state.table().Maintenance {
		if m.HeldUntil > l.unixTime {
			held = append(held, m.Server)
		}
	}
	return l.state.osdsOf(held...)
}

// serverNames reads a command's list of servers. No name has a comma.
func serverNames(list string) []string {
	return slices.Compact(slices.Sorted(strings.SplitSeq(list, ",")))
}

// serverHold reads `server hold NAMES DURATION`.
func (l *Leader) serverHold(args []string) (Change, error) {
	d, err := time.ParseDuration(args[1])
	if err != nil || d < time.Second || d > MaxHold {
		return nil, fmt.Errorf("a hold lasts from 1s to %dd, not %s", MaxHold/(24*time.Hour), args[1])
	}
	return &ServerHold{Servers: serverNames(args[0]), Until: l.unixTime + int64(d/time.Second)}, nil
}

func (l *Leader) maintenanceRow(m Maintenance) (row MaintenanceRow, active bool) {
	row = MaintenanceRow{Server: m.Server, MDSStopped: m.MDSStopped, Retirement: m.Retirement}
	if m.HeldUntil > l.unixTime {
		row.HeldUntil = time.Unix(m.HeldUntil, 0).UTC()
	}
	return row, row != MaintenanceRow{Server: m.Server}
}

func (l *Leader) showMaintenance() any {
	rows := []MaintenanceRow{}
	for _, m := range l.state.table().Maintenance {
		if row, active := l.maintenanceRow(m); active {
			rows = append(rows, row)
		}
	}
	return rows
}

// maintenanceVerbs take a list of servers, separated by commas. See also Leader.Plan.
var maintenanceVerbs = []verb{
	{"server hold", "NAMES DURATION", 2, 2, (*Leader).serverHold},
	{"server release", "NAMES", 1, 1, func(_ *Leader, a []string) (Change, error) {
		return &ServerHold{Servers: serverNames(a[0])}, nil
	}},
	{"server stop-mds", "NAMES", 1, 1, func(_ *Leader, a []string) (Change, error) {
		return &ServerMDS{Servers: serverNames(a[0]), Stopped: true}, nil
	}},
	{"server start-mds", "NAMES", 1, 1, func(_ *Leader, a []string) (Change, error) {
		return &ServerMDS{Servers: serverNames(a[0])}, nil
	}},
	{"server stop-drained", "NAMES", 1, 1, func(_ *Leader, a []string) (Change, error) {
		return &ServerStopDrained{Servers: serverNames(a[0])}, nil
	}},
	{"server keep", "NAMES", 1, 1, func(_ *Leader, a []string) (Change, error) {
		return &ServerKeep{Servers: serverNames(a[0])}, nil
	}},
}

// BlocksWritesWithout reports whether, with these OSDs down too, so many would be down that the
// monitors drop none from its PGs (rule M5). Writes to those PGs would then wait.
func (s State) BlocksWritesWithout(osds []wire.OSDID) bool {
	s.OSD = s.OSD.Next()
	for _, id := range osds {
		if o, ok := s.OSD.OSDs[id]; ok {
			o.Up = false
			s.OSD.OSDs[id] = o
		}
	}
	return s.tooManyDown()
}
