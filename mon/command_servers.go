package mon

import (
	"encoding/json"
	"fmt"

	"github.com/capstan-fs/capstan/clustermap"
)

const maxRegistrationBytes = 16 << 10

// monAdd reads `mon add SERVER` and `mon add NAME ADDR RAFT_ADDR`.
func (l *Leader) monAdd(args []string) (Change, error) {
	t := l.state.table()
	switch i := t.named(args[0]); {
	case i >= 0 && len(args) > 1 && args[1] != t.Servers[i].Addr:
		return nil, fmt.Errorf("the monitor of server %s listens on %s: give no address", args[0], t.Servers[i].Addr)
	case i >= 0:
		return &MonAdd{Info: t.Servers[i].monitor()}, nil
	case len(args) < 3:
		return nil, fmt.Errorf("no server %q: name one from `capstan server ls`, or give the new monitor's address", args[0])
	}
	return &MonAdd{Info: clustermap.MonInfo{Name: args[0], Addr: args[1], RaftAddr: args[2]}}, nil
}

func (*Leader) serverRegister(args []string) (Change, error) {
	if len(args[0]) > maxRegistrationBytes {
		return nil, fmt.Errorf("a registration has at most %d bytes", maxRegistrationBytes)
	}
	c := &ServerRegister{}
	return c, json.Unmarshal([]byte(args[0]), c)
}

// ServerRow is one entry of the answer to "server ls".
type ServerRow struct {
	Server
	Monitor bool `json:"monitor"`
	OSDsUp  int  `json:"osds_up"`

	Maintenance *MaintenanceRow `json:"maintenance,omitempty"`
}

func (l *Leader) showServers() any {
	rows := []ServerRow{}
	for _, s := range l.state.table().Servers {
		row := ServerRow{Server: s}
		_, row.Monitor = l.state.Mon.ByName(s.Name)
		for _, d := range s.Disks {
			if l.state.OSD.OSDs[d.OSD].Up {
				row.OSDsUp++
			}
		}
		if m, active := l.maintenanceRow(l.state.table().maintenanceOf(s.Name)); active {
			row.Maintenance = &m
		}
		rows = append(rows, row)
	}
	return rows
}
