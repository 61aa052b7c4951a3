package site

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/mon"
)

// Pool is a way in which a data pool stores what rests.
type Pool struct {
	Name       string
	Profile    string // empty: no erasure code
	Compresses bool
	OtherClass bool // the first OSD of each server has the replicas, and the others have the shards
}

// Replicas is the kind of a new cluster's pool.
var Replicas = Pool{Name: "replicas"}

// Pools lists the kinds. Each survives the loss of one of three servers with two OSDs.
var Pools = []Pool{
	Replicas,
	{Name: "2+1", Profile: "2+1"},
	{Name: "4+2", Profile: "4+2"},
	{Name: "other-class", Profile: "2+1", OtherClass: true},
	{Name: "compressed", Compresses: true},
	{Name: "compressed-2+1", Profile: "2+1", Compresses: true},
}

// NamedPools returns the kinds that $POOL lists, or nil if it is empty.
func NamedPools(t *testing.T) (named []Pool) {
	if os.Getenv("POOL") == "all" {
		return Pools
	}
	for name := range strings.FieldsSeq(os.Getenv("POOL")) {
		i := slices.IndexFunc(Pools, func(p Pool) bool { return p.Name == name })
		if i < 0 {
			t.Fatalf("POOL names %q: want all, or some of %v", name, Pools)
		}
		named = append(named, Pools[i])
	}
	return named
}

func (p Pool) String() string { return p.Name }

// HasShards is also true for compressed copies.
func (p Pool) HasShards() bool { return p != Replicas }

// ShardOSDs is how many OSDs each of three servers needs for the shards of one object.
func (p Pool) ShardOSDs() int {
	if p.Profile == "4+2" {
		return 2
	}
	return 1
}

// UsePool gives the pool "data" a kind.
func (c *Cluster) UsePool(p Pool) {
	if p.OtherClass {
		c.DivideClasses()
	}
	c.SetKind("data", p)
}

// DivideClasses gives the first OSD of each server the class ssd, and the others hdd. The pools "meta" and
// "data" keep their replicas on the first.
func (c *Cluster) DivideClasses() {
	for _, s := range c.Servers {
		class := "ssd"
		for _, o := range s.OSDs() {
			c.Admin.Must("capstan osd crush class " + o.ID() + " " + class)
			class = "hdd"
		}
	}
	c.Admin.Must("capstan pool set meta class ssd && capstan pool set data class ssd")
	c.AwaitHealthy()
}

// SetKind changes the settings of a pool. Data is then encoded as soon as it rests.
func (c *Cluster) SetKind(pool string, p Pool) {
	if !p.HasShards() {
		return
	}
	set := func(setting string) { AwaitSuccess(c.t, c.Admin, "capstan pool set "+pool+" "+setting) }
	c.Admin.Must("capstan config set ec_after 1ms")
	if p.Profile != "" {
		set("ec " + p.Profile)
	}
	if p.OtherClass {
		set("ec_class hdd")
	}
	if p.Compresses {
		set("compress on")
	}
	c.AwaitHealthy()
}

// AwaitEncoded waits until the pools with shards have at least so many coded objects, and nothing else to encode.
func (c *Cluster) AwaitEncoded(objects uint64) {
	c.t.Helper()
	c.AwaitStatus("the end of encoding", func(s health.Status) bool {
		busy := func(p mon.PoolCoding) bool { return !p.Counted || p.WaitingBytes > 0 || p.Objects < objects }
		return len(s.Coding) > 0 && !slices.ContainsFunc(s.Coding, busy)
	})
}
