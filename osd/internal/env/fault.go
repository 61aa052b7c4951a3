package env

// Fault is a set of seeded faults.
type Fault uint64

// Has reports whether a test has switched a rule off.
func (set Fault) Has(f Fault) bool { return set&f != 0 }

// The faults of osd.Fault, which documents them, in the same order.
const (
	AckAnyInterval Fault = 1 << iota
	NoLeaseWait
	OneLease
	ReadUncommitted
	CutNotAtomic
	NoPending
	NoDedupCopy
	NoBarrier
	UUIDIgnored
	AddBeforeActive
	AckDamaged
	MendStale
	LogOfUnfilled
	LogNoCut
	HealStale
	SplitNoDedup
	SplitNotAtomic
	SplitNoLease
	SplitUnchecked
	MemberNoLease
	MemberUncommitted
	NoDropWait
	MemberNoBarrier
	LendFreely
	LendPending
	SplitNoLent
	FilledLacks
	FilledAhead
	OmapForgotten
	FetchTorn
	PendingLacks
	PartsAside
	PartsEarly
	NoRoom
	EarlyAck
	NoRecon
	StaleCopy
	ScrubWritten
	RebuildOtherBytes
	ShardAckEarly
	EncodeStale
	DeleteUncommitted
	SweepInFlight
	PartialBlockUnread
	NoDecoding
	MoveToAnyHolder
	NoRebuild
	NoShardSweep
	DirectWithoutParity
	SweepDirect
	LocateOverwritten
	CorruptFrames
	FramesUnverified
	FramesUnchecked
	CompressAtALoss
	AttemptsForgotten
	PrimaryAlwaysWins
	RepairByVersion
	NoReadBack
	HistoryIgnored
	NoSources
	KeysTrusted
	ShardsFailWhole
)
