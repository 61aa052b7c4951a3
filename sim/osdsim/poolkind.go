package osdsim

import (
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// PoolKind is a dimension of the ledger. Every run has a replicated pool, and the other kinds add a
// coded one whose shards the ledger follows too (rows.go).
type PoolKind string

// The kinds of pools.
const (
	Replicas   PoolKind = "replicas"
	Code2And1  PoolKind = "2+1"
	Code4And2  PoolKind = "4+2"
	Compressed PoolKind = "compressed"
	OtherClass PoolKind = "class" // 2+1, with the shards on disks of their own class
)

var poolKinds = []PoolKind{Replicas, Code2And1, Code4And2, Compressed, OtherClass}

const (
	shardClass = "hdd"
	classless  = 3 // OSDs that hold no shards of an OtherClass pool
	roomyOSDs  = 7 // enough for any kind, and for two of them to be dropped at once (M5)
)

// withPool sets the options that the kind of pool implies.
func (o Options) withPool() Options {
	if o.Pool != "" && o.Pool != Replicas {
		o.Code = true
		o.Rows = true
		o.Compress = o.Pool == Compressed
	}
	return o
}

// profile returns the coding of a kind, or drawn if the kind leaves that open.
func (k PoolKind) profile(drawn clustermap.Coding) clustermap.Coding {
	switch k {
	case Code2And1:
		return clustermap.Coding{K: 2, M: 1}
	case Code4And2:
		return clustermap.Coding{K: 4, M: 2}
	case OtherClass:
		return clustermap.Coding{K: 2, M: 1, Class: shardClass}
	}
	return drawn
}

func (k PoolKind) classOf(id wire.OSDID) string {
	if k == OtherClass && id >= classless {
		return shardClass
	}
	return ""
}
