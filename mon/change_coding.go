package mon

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/crush"
	"github.com/capstan-fs/capstan/wire"
)

// PoolCode sets the erasure coding of a pool. The OSDs convert its objects in the background.
type PoolCode struct {
	_msgpack struct{} `msgpack:",as_array"`
	Name     string
	Was      clustermap.Coding // what the proposer saw
	Coding   clustermap.Coding
	Checked  wire.Epoch // of the map whose OSDs the leader has found new enough
}

func (c *PoolCode) String() string {
	switch {
	case c.Coding == c.Was:
		return fmt.Sprintf("leave pool %q as it is", c.Name)
	case c.Coding.Compression != c.Was.Compression:
		return fmt.Sprintf("set compression of pool %q to %v", c.Name, c.Coding.Compression)
	}
	profile := c.Coding.Profile()
	if c.Coding.Copies() { // the profile of compressed copies is no erasure code
		profile = "off"
	}
	s := fmt.Sprintf("set erasure coding of pool %q to %s", c.Name, profile)
	if c.Coding.Class != "" {
		s += fmt.Sprintf(" on class %q", c.Coding.Class)
	}
	if c.Coding.Compression != clustermap.NeverCompressed {
		s += fmt.Sprintf(", with compression %v", c.Coding.Compression)
	}
	return s
}

func (c *PoolCode) apply(e *edit) error {
	pool, ok := poolNamed(e.old.OSD, c.Name)
	switch {
	case !ok:
		return refuse(ENOENT, "no pool %q", c.Name)
	case pool.Coding == c.Coding:
		return nil
	case pool.Coding != c.Was || pool.Coding.Used() && !c.Coding.Used(),
		pool.Coding.Compression != clustermap.NeverCompressed && c.Coding.Compression == clustermap.NeverCompressed:
		return refuse(EAGAIN, "the coding of pool %q has just changed: try again", c.Name)
	}
	pool.Coding = c.Coding
	return e.setCodedPool(pool, c.Checked)
}

// setCodedPool stores a pool whose coding has changed.
func (e *edit) setCodedPool(pool clustermap.Pool, checked wire.Epoch) error {
	if pool.ID == e.old.FS.MetaPool {
		return refuse(EINVAL, "pool %q has the metadata of the file system, which is always replicated", pool.Name)
	}
	if err := fitCopies(&pool); err != nil {
		return err
	}
	if err := checkReplicasForCode(pool); err != nil {
		return err
	}
	// Once a pool is coded or compressed, no older OSD can boot.
	firstUse := !e.old.OSD.UsesCoding() || pool.Coding.Compresses() && !e.old.OSD.UsesCompression()
	for _, id := range e.old.OSD.OSDIDs() {
		if firstUse && e.old.OSD.OSDs[id].BootEpoch > checked {
			return refuse(EAGAIN, "osd.%d has just started: try again", id)
		}
	}
	m := e.osdMap()
	m.Pools[pool.ID] = pool
	if err := m.CheckDraft(); err != nil {
		return refuse(EINVAL, "%v", err)
	}
	return nil
}

// checkReplicasForCode sees to it that the block maps survive as many failures as the shards.
func checkReplicasForCode(pool clustermap.Pool) error {
	if c := pool.Coding; c.On() && pool.Size <= c.M {
		return refuse(EINVAL, "pool %q: %s survives %d failures, so the pool needs a size of at least %d, not %d",
			pool.Name, c.Profile(), c.M, c.M+1, pool.Size)
	}
	return nil
}

// parseCoding reads the value of ec, ec_class or compress into c.
func parseCoding(c *clustermap.Coding, setting, value string) error {
	switch {
	case setting == "compress":
		return parseCompression(c, value)
	case setting == "ec_class" && (value == "" || len(value) > maxClassBytes):
		return fmt.Errorf("a class has a name of 1 to %d bytes, or is none", maxClassBytes)
	case setting == "ec_class" && value == "none":
		c.Class = ""
	case setting == "ec_class":
		c.Class = value
	case value == "off" && c.On() && c.Copies():
		return fmt.Errorf("the profile %s only holds compressed copies: set compress to off instead", c.Profile())
	case value == "off":
		c.Off = c.Used()
	default:
		data, parity, _ := strings.Cut(value, "+")
		k, dataErr := strconv.ParseUint(data, 10, 8)
		m, parityErr := strconv.ParseUint(parity, 10, 8)
		c.K, c.M, c.Off = int(k), int(m), false
		if dataErr != nil || parityErr != nil || !c.Valid() || c.Copies() {
			return fmt.Errorf("ec is off or K+M, such as 4+2, with %d to %d data shards and 1 to %d parity shards, not %q",
				clustermap.MinDataShards, clustermap.MaxDataShards, clustermap.MaxParityShards, value)
		}
	}
	return nil
}

// setCoding is `pool set NAME ec|ec_class|compress VALUE`.
func (l *Leader) setCoding(name, setting, value string) (Change, error) {
	m := l.state.OSD
	pool, ok := poolNamed(m, name)
	if !ok {
		return nil, refuse(ENOENT, "no pool %q", name)
	}
	c := &PoolCode{Name: name, Was: pool.Coding, Coding: pool.Coding, Checked: m.Epoch}
	if err := parseCoding(&c.Coding, setting, value); err != nil {
		return nil, err
	}
	if setting == "ec_class" {
		if err := checkShardClass(m, name, c.Coding.Class); err != nil {
			return nil, err
		}
	}
	keepsProfile := setting == "compress" && pool.Coding.On()
	pool.Coding = c.Coding
	if err := fitCopies(&pool); err != nil {
		return nil, err
	}
	c.Coding = pool.Coding
	if c.Coding.On() && !keepsProfile {
		c.Coding.Domain = m.RuleOf(pool.ID).Domain()
	}
	return l.codable(c, name)
}

// codable refuses a change after which the named pool has a profile that the cluster cannot run.
func (l *Leader) codable(c Change, name string) (Change, error) {
	next, err := l.state.Apply(c)
	if err != nil {
		return nil, err
	}
	if pool, _ := poolNamed(next.OSD, name); pool.Coding.On() {
		if pool.Coding.Compresses() {
			if err := l.checkVersionsForCompression(); err != nil {
				return nil, err
			}
		}
		if err := l.checkVersionsForCode(); err != nil {
			return nil, err
		}
		if layout := next.OSD.ShardLayout(pool.ID); layout.Places < pool.Coding.K+pool.Coding.M {
			return nil, refuse(EINVAL, "%s", tooFewPlaces(pool, layout))
		}
	}
	return c, nil
}

func (l *Leader) checkVersionsForCode() error {
	if l.state.OSD.UsesCoding() {
		return nil
	}
	older, silent := l.osdsBelow(wire.Level3)
	switch {
	case len(older) > 0:
		return refuse(EOPNOTSUPP, "erasure coding needs version 0.3.0: upgrade %s", strings.Join(older, ", "))
	case !l.state.finalized():
		return refuse(EOPNOTSUPP, "erasure coding needs version 0.3.0: upgrade every monitor, then run `capstan mon finalize`")
	case len(silent) > 0:
		return versionsUnknown(silent)
	}
	return nil
}

func tooFewPlaces(pool clustermap.Pool, l *clustermap.ShardLayout) string {
	c, of, each := pool.Coding, "", ""
	if l.Class != "" {
		of = fmt.Sprintf(" of class %q", l.Class)
	}
	if l.Domain != crush.OSD {
		each = fmt.Sprintf(", at most %d in each %v so that one may fail", c.M, l.Domain)
	}
	return fmt.Sprintf("pool %q: %s needs %d OSDs%s%s, and only %d qualify: `capstan osd tree` shows them",
		pool.Name, c.Profile(), c.K+c.M, of, each, l.Places)
}

// checkPlacesLeft refuses a change that would leave shards without a place.
func checkPlacesLeft(before, after *clustermap.OSDMap) error {
	for _, id := range sortedKeys(after.Pools) {
		if pool := after.Pools[id]; pool.Coding.On() && after.ShardLayout(id).Places < before.ShardLayout(id).Places {
			return refuse(EPERM, "after this change, %s", tooFewPlaces(pool, after.ShardLayout(id)))
		}
	}
	return nil
}
