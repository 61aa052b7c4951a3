// Package env holds what all components of one OSD share: its identity, the time of the step, the
// map, the timeouts, the counters and the way to other OSDs.
package env

import (
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// Env is written by package osd. Components read it, add to Stats and set DiskForgot.
type Env struct {
	ID       wire.OSDID
	Instance wire.Instance
	UUID     wire.UUID // of the store
	Now      int64     // nanoseconds on this OSD's monotonic clock
	Unix     int64     // the wall clock at the last tick, in nanoseconds; only for stored dates
	Map      *clustermap.OSDMap

	LeaseNs, GraceNs, ReconNs, ResendNs int64 // see osd.Config
	// BootLease is when the lease ends that an earlier run may have granted (R2).
	BootLease int64
	LogKeep   int
	OmapPart  int
	// IsSelf reports whether a member is this OSD's store (R1).
	IsSelf func(clustermap.Member) bool

	// MapRefused says that Map has Refusers.
	MapRefused bool
	// DiskForgot is set by the PG that finds this OSD's disk to lack acknowledged writes.
	DiskForgot bool

	Stats Stats
	Out   Output
}

// Output collects effects for the shell.
type Output interface {
	// Send sends a message to another OSD. It may be lost.
	Send(to wire.OSDID, m wire.Message, data ...[]byte)
	// SendSummed is Send for data whose crc32c is known.
	SendSummed(to wire.OSDID, m wire.Message, crc uint32, data ...[]byte)
	// Free returns a buffer that nothing refers to any more.
	Free(b []byte)
}

// Stats has the fields of osd.Stats, which documents them.
type Stats struct {
	Ops, Reads, Writes, Resent, DedupHits, Parked, Repls, Recons, Copied uint64
	Strays                                                               uint64
	Splits                                                               uint64
	MemberReads, MemberRefused, Lent                                     uint64
	Fetched                                                              uint64
	CopiedParts                                                          uint64
	ByLog, CopiedBytes                                                   uint64
	Damaged, Healed, Mended                                              uint64
	DirectWrites, DirectFallbacks, DirectReads                           uint64
	Compressed, Incompressible, CorruptFrames                            uint64
	Forgotten                                                            uint64
}
