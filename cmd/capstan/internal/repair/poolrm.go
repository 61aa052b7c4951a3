package repair

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/wire"
)

// RemovedPool describes the data that is deleted with a pool.
type RemovedPool struct {
	Pool    string `json:"pool"`
	Objects uint64 `json:"objects"`
	Bytes   uint64 `json:"bytes"` // of one replica
	Removed bool   `json:"removed"`
}

// RemovePool removes a pool with all its objects. Without apply it only reports them.
func RemovePool(ctx context.Context, e *connect.Env, name string, apply bool) (*RemovedPool, error) {
	m, err := e.DialMonitorsAs(ctx, connect.NewInstance(wire.KindTool, 0))
	if err != nil {
		return nil, err
	}
	defer m.Close()
	pool, err := removable(m.OSDMap(), m.FSMap(), name)
	if err != nil {
		return nil, err
	}
	dump, err := connect.MonCommand(ctx, m, "pg", "dump")
	if err != nil {
		return nil, err
	}
	var rows []struct {
		PG             string
		Objects, Bytes uint64
	}
	if err := json.Unmarshal(dump, &rows); err != nil {
		return nil, fmt.Errorf("pg dump: %w", err)
	}
	r := &RemovedPool{Pool: name, Removed: apply}
	for _, pg := range rows {
		if strings.HasPrefix(pg.PG, fmt.Sprintf("%d.", pool.ID)) {
			r.Objects += pg.Objects
			r.Bytes += pg.Bytes
		}
	}
	if apply {
		_, err = connect.MonCommand(ctx, m, "pool", "rm", name)
	}
	return r, err
}

// removable finds a pool by name, and fails if the file system uses it.
func removable(om *clustermap.OSDMap, fm *clustermap.FSMap, name string) (clustermap.Pool, error) {
	for id, p := range om.Pools {
		if p.Name != name {
			continue
		}
		if slices.Contains(fm.AddedPools, id) {
			return p, fmt.Errorf("pool %q has the data of the file system: it cannot be removed before `capstan fs rm-data-pool`", name)
		}
		if use := fm.UseOf(id); use != "" {
			return p, fmt.Errorf("pool %q has the %s of the file system: it cannot be removed", name, use)
		}
		return p, nil
	}
	return clustermap.Pool{}, fmt.Errorf("no pool %q: `capstan pool ls` lists them", name)
}
