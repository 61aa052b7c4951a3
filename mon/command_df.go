package mon

import "github.com/capstan-fs/capstan/wire"

// PoolUsage is one entry of the answer to "df". Bytes are counted before replication.
type PoolUsage struct {
	Name    string     `json:"name"`
	ID      uint32     `json:"id"`
	Stored  uint64     `json:"stored"` // data blocks, without the OSDs' databases
	Objects uint64     `json:"objects"`
	Avail   uint64     `json:"avail"`
	Limit   wire.OSDID `json:"limited_by"` // the OSD that fills first; -1 while there are no PGs

	Coding *PoolCoding `json:"coding,omitempty"` // its bytes are part of Stored
}

func (l *Leader) showPoolUsage() any {
	m := l.state.OSD.Clone()
	for id, o := range m.OSDs {
		if life := l.osds[id]; life != nil && life.total != 0 {
			o.Total, o.Used = life.total, life.used
			m.OSDs[id] = o
		}
	}
	rows := []PoolUsage{}
	for _, id := range sortedKeys(m.Pools) {
		space := m.Space(id)
		row := PoolUsage{Name: m.Pools[id].Name, ID: id, Avail: space.Avail, Limit: space.Limit}
		for num := range m.Pools[id].PGNum {
			stat := l.pgStats[wire.PGID{Pool: id, Num: num}]
			row.Stored, row.Objects = row.Stored+stat.Bytes, row.Objects+stat.Objects
		}
		if row.Coding = l.poolCoding(m.Pools[id]); row.Coding != nil {
			row.Stored += row.Coding.Bytes
		}
		rows = append(rows, row)
	}
	return rows
}
