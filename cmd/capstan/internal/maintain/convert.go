package maintain

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/internal/app/cluster/encryption"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// maxAttempts bounds how often one OSD is asked. It keeps its store if another fails meanwhile.
	maxAttempts = 3

	// shardsSettle is how long the cluster must look whole if it has shards. The monitors know them
	// only from reports, which may predate the last erasure.
	shardsSettle = 10 * time.Second
)

// conversion replaces the plain stores of OSDs, one host at a time. It keeps nothing that a later run
// needs: the daemons say what is left.
type conversion struct {
	*Cluster
	attempts map[wire.OSDID]int
}

// Convert encrypts all OSDs, and returns those that it has rebuilt and the state at the end.
func (c *Cluster) Convert(ctx context.Context) (rebuilt []string, e *health.Encryption, err error) {
	v := &conversion{c, map[wire.OSDID]int{}}
	if e, err = c.Encryption(ctx); err == nil {
		_, err = plainOSDs(e) // refuse before any wait
	}
	for err == nil {
		var plain []wire.OSDID
		if e, err = v.awaitWhole(ctx); err != nil {
			break
		}
		if plain, err = plainOSDs(e); err != nil || len(plain) == 0 {
			break
		}
		err = v.rebuildSome(ctx, plain)
	}
	for _, id := range slices.Sorted(maps.Keys(v.attempts)) {
		rebuilt = append(rebuilt, osdName(id))
	}
	return rebuilt, e, err
}

func osdName(id wire.OSDID) string { return fmt.Sprintf("osd.%d", id) }

// plainOSDs fails if anything else is plain. A server encrypts that when it starts with a secret.
func plainOSDs(e *health.Encryption) (ids []wire.OSDID, _ error) {
	if _, err := commonSecret(e); err != nil {
		return nil, err
	}
	for _, p := range e.Plain() {
		var id wire.OSDID
		if _, err := fmt.Sscanf(p.Holds, "osd.%d", &id); err != nil {
			return nil, fmt.Errorf("%s in %s on %s is not encrypted: restart that server with --secret-from; "+
				"if you have, read its log, or delete the directory if that monitor was removed", p.Holds, p.Path, p.Host)
		}
		ids = append(ids, id)
	}
	slices.Sort(ids)
	return slices.Compact(ids), nil
}

// awaitWhole waits until all data has its full redundancy, and all daemons answer.
func (v *conversion) awaitWhole(ctx context.Context) (e *health.Encryption, _ error) {
	lacked := time.Now()
	err := v.await(ctx, func() (_ string, err error) {
		if lacks := v.lacks(ctx); lacks != "" {
			lacked = time.Now()
			return "waiting: " + lacks, nil
		}
		if v.mons.OSDMap().UsesCoding() && time.Since(lacked) < shardsSettle {
			return "waiting for reports on the shards", nil
		}
		if e, err = v.Encryption(ctx); err != nil || len(e.Unknown) == 0 {
			return "", err
		}
		return "waiting: " + e.Unknown[0], nil
	})
	return e, err
}

// risks are the warnings under which no replica is erased, besides all errors.
var risks = []string{"OSD_DOWN", "OSD_BAD_BLOCKS", "PG_DEGRADED", "SHARDS_DEGRADED"}

// lacks says why the cluster is not whole, or is empty.
func (v *conversion) lacks(ctx context.Context) string {
	known := v.mons.OSDMap().Epoch
	s, err := health.FetchStatus(ctx, v.env)
	switch {
	case err != nil:
		return err.Error()
	case s.OSDEpoch < known:
		return "a monitor is behind"
	case s.PGs.Clean < s.PGs.Total || s.PGs.Filling > 0:
		return fmt.Sprintf("%d of %d PGs are clean, and %d are being filled", s.PGs.Clean, s.PGs.Total, s.PGs.Filling)
	case slices.ContainsFunc(s.Coding, func(c mon.PoolCoding) bool { return !c.Counted }):
		return "shards are being counted"
	}
	for _, w := range s.Check(ctx, v.admin(ctx)).Warnings {
		if w.Severity == "error" || slices.Contains(risks, w.Code) {
			return fmt.Sprintf("%s: %s", w.Code, w.What)
		}
	}
	return ""
}

// rebuildSome makes OSDs of one host erase their stores, and waits until they have started again.
func (v *conversion) rebuildSome(ctx context.Context, plain []wire.OSDID) error {
	var batch []wire.OSDID
	err := v.await(ctx, func() (waitsFor string, err error) {
		batch, waitsFor, err = v.choose(ctx, plain)
		return waitsFor, err
	})
	if err != nil {
		return err
	}
	before, admin := v.mons.OSDMap(), v.admin(ctx)
	var names []string
	for _, id := range batch {
		if v.attempts[id] == maxAttempts {
			return fmt.Errorf("osd.%d has kept its plain store %d times: its log says why", id, maxAttempts)
		}
		if _, err := admin.Call(ctx, osdName(id), encryption.CommandConvert); err != nil {
			return err
		}
		v.attempts[id]++
		names = append(names, osdName(id))
	}
	return v.await(ctx, func() (string, error) {
		now := v.mons.OSDMap()
		for _, id := range batch {
			if o, known := now.OSDs[id]; known && (!o.Up || o.Instance == before.OSDs[id].Instance) {
				return fmt.Sprintf("rebuilding %s; %d more OSDs are plain", strings.Join(names, ", "), len(plain)-len(batch)), nil
			}
		}
		return "", nil
	})
}

// choose returns the plain OSDs of one host, or only the first if the cluster cannot spare all.
func (v *conversion) choose(ctx context.Context, plain []wire.OSDID) (batch []wire.OSDID, waitsFor string, _ error) {
	m := v.mons.OSDMap()
	host, _ := m.Crush.Parent(int32(plain[0]))
	ofHost := slices.DeleteFunc(slices.Clone(plain), func(id wire.OSDID) bool {
		its, _ := m.Crush.Parent(int32(id))
		return its.ID != host.ID
	})
	coded, err := v.codedPGs(ctx, view{osd: m})
	if err != nil {
		return nil, "", err
	}
	var verdict Verdict
	for _, batch = range [][]wire.OSDID{ofHost, ofHost[:1]} {
		server := mon.ServerRow{Server: mon.Server{Name: host.Name}}
		for _, id := range batch {
			server.Disks = append(server.Disks, mon.Disk{OSD: id})
		}
		without := view{servers: []mon.ServerRow{server}, osd: m}
		verdict.Reasons = append(without.pgReasons(), without.shardReasons(coded)...)
		if len(verdict.Reasons) == 0 {
			return batch, "", nil
		}
	}
	if verdict.Hopeless() {
		return nil, "", fmt.Errorf("the cluster cannot spare osd.%d: %s; add an encrypted disk, run `capstan osd drain %[1]d`, and repeat this command",
			batch[0], reasonsText(verdict.Reasons))
	}
	return nil, "waiting: " + reasonsText(verdict.Reasons), nil
}
