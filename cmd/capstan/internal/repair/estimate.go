package repair

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"syscall"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/base/erasure"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/objecter"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// MaxEstimateObjects limits the sample of an estimate.
	MaxEstimateObjects = 1 << 16
	// namesPerSample is how many objects an estimate lists for each that it reads.
	namesPerSample    = 64
	estimateReadBytes = 4 << 20
)

// Estimate is the room that a pool's data takes at rest on all OSDs, with and without compression.
type Estimate struct {
	Pool    string `json:"pool"`
	Stored  uint64 `json:"stored"` // as in df
	Without uint64 `json:"bytes_without_compression"`
	With    uint64 `json:"bytes_with_compression"`

	SampledObjects int    `json:"sampled_objects"`
	SampledBytes   uint64 `json:"sampled_bytes"`
	Unreadable     int    `json:"unreadable_objects"` // that were left out of the sample
}

// EstimateCompression compresses a sample of a pool's objects as the OSDs would. It changes nothing.
func EstimateCompression(ctx context.Context, e *connect.Env, name string, objects int) (*Estimate, error) {
	peer := msgr.Peer{Instance: connect.NewInstance(wire.KindTool, 0)}
	m, err := e.DialMonitorsAs(ctx, peer.Instance)
	if err != nil {
		return nil, err
	}
	peer.Cluster = m.OSDMap().Cluster
	s := &objectStore{env: e, mon: m, peer: peer, obj: objecter.New(objecter.Config{Net: e.Net, Maps: m, Self: peer, Log: e.Log})}
	defer s.close()

	usage, err := s.usageOf(ctx, name)
	if err != nil {
		return nil, err
	}
	pool, known := m.OSDMap().Pools[usage.ID]
	if !known {
		return nil, fmt.Errorf("pool %q has just been created: try again", name)
	} else if pool.ID == m.FSMap().MetaPool {
		return nil, fmt.Errorf("pool %q has the metadata of the file system, which is never compressed", name)
	}
	sample, err := s.sample(ctx, pool.ID, objects)
	if err != nil {
		return nil, err
	}
	result := &Estimate{Pool: name, Stored: usage.Stored}
	return result, s.measure(ctx, pool, sample, result)
}

func (s *objectStore) usageOf(ctx context.Context, name string) (mon.PoolUsage, error) {
	df, err := connect.MonCommand(ctx, s.mon, "df")
	if err != nil {
		return mon.PoolUsage{}, err
	}
	var pools []mon.PoolUsage
	if err := json.Unmarshal(df, &pools); err != nil {
		return mon.PoolUsage{}, fmt.Errorf("df: %w", err)
	}
	i := slices.IndexFunc(pools, func(p mon.PoolUsage) bool { return p.Name == name })
	if i < 0 {
		return mon.PoolUsage{}, fmt.Errorf("no pool %q: `capstan pool ls` lists them", name)
	}
	return pools[i], nil
}

// sample lists whole PGs until it has enough names. A hash puts objects into PGs, so each is a fair
// sample of the pool. The layers of snapshots are taken to compress like the rest.
func (s *objectStore) sample(ctx context.Context, pool uint32, objects int) ([]sampledObject, error) {
	listing, stop := context.WithCancel(ctx)
	defer stop()
	chosen, listed, lastPG, enough := sampler{limit: objects}, 0, 0, false
	pages := poolListing{store: s, each: func(objs []wire.PGObject, pg, _ int) {
		enough = enough || pg != lastPG && listed >= objects*namesPerSample
		if enough {
			stop()
			return
		}
		lastPG, listed = pg, listed+len(objs)
		for _, o := range objs {
			if _, head := wire.ParseLayer(o.Name); head == o.Name {
				chosen.offer(o.Name, o.Size)
			}
		}
	}}
	const oneLane = 1 // so that a PG ends before the next begins
	if err := pages.run(listing, pool, oneLane); err != nil && !enough {
		return nil, err
	}
	return chosen.result(), nil
}

// measure fills in the result, by scaling the sample up to what the pool stores.
func (s *objectStore) measure(ctx context.Context, pool clustermap.Pool, sample []sampledObject, result *Estimate) error {
	costs := erasure.Costs{Code: erasure.Code{K: 1, M: pool.Size - 1}, Replicas: pool.Size}
	if pool.Coding.On() {
		costs.Code = erasure.Code{K: pool.Coding.K, M: pool.Coding.M}
	}
	var data, without, with float64
	for _, o := range sample {
		content, allocated, errno, err := s.readObject(ctx, wire.ObjectID{Pool: pool.ID, Name: o.name})
		switch {
		case err != nil:
			return fmt.Errorf("read object %q: %w", o.name, err)
		case errno == syscall.ENOENT:
			continue
		case errno != 0:
			result.Unreadable++
			continue
		}
		plain, compressed := costs.AtRest(content, allocated)
		data += o.standsFor * float64(allocated)
		without += o.standsFor * float64(plain)
		with += o.standsFor * float64(compressed)
		result.SampledObjects++
		result.SampledBytes += allocated
	}
	if data > 0 {
		scale := float64(result.Stored) / data
		result.Without, result.With = uint64(without*scale), uint64(with*scale)
	}
	return nil
}

func (s *objectStore) readObject(ctx context.Context, obj wire.ObjectID) (content []byte, allocated uint64, _ syscall.Errno, _ error) {
	for {
		read := wire.ObjOp{Kind: wire.ObjRead, Off: uint64(len(content)), Len: estimateReadBytes}
		errno, results, err := s.Do(ctx, obj, []wire.ObjOp{{Kind: wire.ObjStat}, read})
		if err != nil || errno != 0 {
			return nil, 0, syscall.Errno(errno), err
		}
		content = append(content, results[1].Data...)
		if len(results[1].Data) < estimateReadBytes || uint64(len(content)) >= results[0].Size {
			return content, results[0].Allocated, 0, nil
		}
	}
}
