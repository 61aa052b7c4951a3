package maintain

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/wire"
)

// codedPG is a row of "pg dump" of an erasure-coded pool.
type codedPG struct {
	PG     string
	Coding *wire.CodingStat
}

// An asker sends a command to the monitors.
type asker func(words ...string) (json.RawMessage, error)

func (c *Cluster) asker(ctx context.Context) asker {
	return func(words ...string) (json.RawMessage, error) { return connect.MonCommand(ctx, c.mons, words...) }
}

func (c *Cluster) codedPGs(ctx context.Context, v view) ([]codedPG, error) {
	if !v.osd.UsesCoding() {
		return nil, nil
	}
	return c.asker(ctx).codedPGs()
}

func (ask asker) codedPGs() (rows []codedPG, _ error) {
	dump, err := ask("pg", "dump")
	if err == nil {
		err = json.Unmarshal(dump, &rows)
	}
	return slices.DeleteFunc(rows, func(r codedPG) bool { return r.Coding == nil }), err
}

// holdersAmong counts the OSDs that have shards of the PG.
func (pg codedPG) holdersAmong(osds []wire.OSDID) (n int32) {
	for _, id := range osds {
		if pg.Coding.Objects > 0 && slices.Contains(pg.Coding.Holders, id) {
			n++
		}
	}
	return n
}

// shardReasons objects to a stop that might leave objects with too few shards to be read.
func (v view) shardReasons(pgs []codedPG) []Reason {
	stopping := slices.DeleteFunc(v.osds(), func(id wire.OSDID) bool { return !v.osd.OSDs[id].Up })
	for _, pg := range pgs {
		switch n := pg.holdersAmong(stopping); {
		case len(stopping) > 0 && !pg.Coding.Counted:
			return []Reason{{Check: "pgs", Text: fmt.Sprintf("pg %s has not reported yet where its shards are", pg.PG)}}
		case n > max(pg.Coding.SpareOSDs, 0):
			text := fmt.Sprintf("pg %s would lose %d holders of shards, and can spare %d", pg.PG, n, max(pg.Coding.SpareOSDs, 0))
			return []Reason{{Check: "pgs", Text: text, Lasting: v.exceedsEveryProfile(int(n)) && v.allOSDsServe()}}
		}
	}
	return nil
}

// exceedsEveryProfile reports whether no pool has so many parity shards, and none is being decoded.
func (v view) exceedsEveryProfile(lost int) bool {
	for _, pool := range v.osd.Pools {
		if pool.Coding.Off || pool.Coding.M >= lost {
			return false
		}
	}
	return true
}

// shardsLeft says what a retirement still waits for, or is empty.
func (v view) shardsLeft(pgs []codedPG) string {
	left, osds := 0, v.osds()
	for _, pg := range pgs {
		if !pg.Coding.Counted || pg.holdersAmong(osds) > 0 {
			left++
		}
	}
	if left == 0 {
		return ""
	}
	return fmt.Sprintf("the shards of %d PGs are left to move", left)
}
