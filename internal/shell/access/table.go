package access

import "github.com/capstan-fs/capstan/wire"

// route is a message type at the kind of daemon that receives it.
type route struct {
	to  wire.Kind
	typ wire.Type
}

// table names the least role that may send each message. Whatever it lacks is refused.
var table = []struct {
	to    wire.Kind
	least wire.Role
	types []wire.Type
}{
	{wire.KindMon, wire.RoleClient, []wire.Type{wire.TMonSubscribe, wire.TMonCommand, wire.TRateReport}},
	{wire.KindMon, wire.RoleAdmin, []wire.Type{wire.TAdminCommand, wire.TMonHello}},
	{wire.KindMon, wire.RoleDaemon, []wire.Type{
		wire.TOSDBoot, wire.TOSDStopping, wire.TOSDStats, wire.TOSDFailure, wire.TPGCAS,
		wire.TBlocklistAdd, wire.TMDSBeacon, wire.TInoRange, wire.TMonJoin, wire.TDaemonEnded, wire.TOSDNote,
		wire.TProbeReport}},

	{wire.KindOSD, wire.RoleClient, []wire.Type{wire.TOSDOp, wire.TSpaceRequest, wire.TOSDGoodbye}},
	{wire.KindOSD, wire.RoleAdmin, []wire.Type{wire.TAdminCommand, wire.TPGScrub, wire.TPGList, wire.TPGLook}},
	{wire.KindOSD, wire.RoleDaemon, []wire.Type{
		wire.TRepl, wire.TReplAck, wire.TReplNack, wire.TRecon, wire.TReconState, wire.TReconFix,
		wire.TLearnReq, wire.TLearnStart, wire.TCopyNext, wire.TCopyRange, wire.TCopyGet, wire.TCopyObj,
		wire.TScrubReq, wire.TScrubMap, wire.TObjFetch, wire.TObjFetched, wire.TObjMend, wire.TObjBad,
		wire.TLeaseReq, wire.TLeaseGrant, wire.TLeaseReleased, wire.TReadLeaseReq, wire.TReadLease,
		wire.TOSDPing, wire.TOSDPong, wire.TOSDRoute, wire.TProbe,
		wire.TShardPut, wire.TShardGet, wire.TShardReply, wire.TShardQuery, wire.TShardDelete, wire.TShardsAudited}},

	{wire.KindMDS, wire.RoleClient, []wire.Type{
		wire.TSessionOpen, wire.TSessionClose, wire.TRenew, wire.TReconnect, wire.TRequest,
		wire.TCapUpdate, wire.TCapRelease, wire.TCapBusy, wire.TLeaseAck,
		wire.TLockCancel, wire.TLocksComing, wire.TLockProbeAck, wire.TLocksReturn, wire.TLoanReturn, wire.TSessionResume, wire.TQuotaRelease,
		wire.TAwaitingSafe, wire.TUsageReport, wire.TWatchUpdate, wire.TChangeApplied}},
	{wire.KindMDS, wire.RoleAdmin, []wire.Type{wire.TAdminCommand}},
	{wire.KindMDS, wire.RoleDaemon, []wire.Type{
		wire.TQuotaNotice, wire.TCountOwners, wire.TPageFetch, wire.TPage, wire.TPageNotice, wire.TProbe,
		wire.TPeerHello, wire.TExport, wire.TImported, wire.TExportEnd, wire.TExportAsk, wire.TImportEnded,
		wire.TGiveBack, wire.TKept, wire.THandOn, wire.TSums, wire.TSumsTaken, wire.TSumsAsk, wire.TSumsSaid,
		wire.TRankLoad, wire.TMoveDir, wire.TMoveEnded, wire.TSpreadDir, wire.TStopPlacing, wire.TLocksAsk, wire.TLocksSaid,
		wire.TPrepare, wire.TPrepared, wire.TDecided, wire.TPartDone, wire.TClimb, wire.TClimbed,
		wire.TCharge, wire.TCharged, wire.TPartAsk, wire.TPartSays, wire.TCopy, wire.TCopySays,
		wire.TDiscover, wire.TReplica, wire.TReplicaSays, wire.TDirLock, wire.TScopeQuery, wire.TScopeReply,
		wire.TSnapRound, wire.TSnapAnswer, wire.TSnapLock}},
}

var leastRole = func() map[route]wire.Role {
	index := map[route]wire.Role{}
	for _, row := range table {
		for _, typ := range row.types {
			index[route{row.to, typ}] = row.least
		}
	}
	return index
}()

// monQueries are the monitor commands that change nothing, with their least role. Client keys get
// what `capstan status` needs. Any other command takes an admin key and is audited.
var monQueries = map[string]wire.Role{
	"status":       wire.RoleClient,
	"time":         wire.RoleClient,
	"mon dump":     wire.RoleClient,
	"df":           wire.RoleClient,
	"osd df":       wire.RoleClient,
	"overload":     wire.RoleClient,
	"suspects":     wire.RoleClient,
	"pg dump":      wire.RoleClient,
	"osd tree":     wire.RoleAdmin,
	"osd dump":     wire.RoleAdmin,
	"osd notes":    wire.RoleAdmin,
	"fs dump":      wire.RoleAdmin,
	"pool ls":      wire.RoleAdmin,
	"blocklist ls": wire.RoleAdmin,
	"config ls":    wire.RoleAdmin,
	"rate ls":      wire.RoleAdmin,
	"server ls":    wire.RoleAdmin,
	"auth ca":      wire.RoleAdmin,

	"auth ca-dependents": wire.RoleAdmin,
	"server maintenance": wire.RoleAdmin,
	"shards stamp":       wire.RoleClient,
}

// daemonQueries are the AdminCommands that change nothing and show no secret. All others are audited.
var daemonQueries = []string{"audit", "audit-backlog", "bad-reads", "balance", "caps", "client-clocks", "client-levels", "config", "damage", "encryption", "failing-schedules", "health", "help", "kept", "locks", "long-waits", "maps", "mirrors",
	"metrics", "network", "objects", "ops", "path", "paths", "perf", "pgs", "quorum", "raft", "rank", "repairs", "saved-maps", "schedules", "sessions", "slow", "stats", "status", "store",
	"subtrees", "throttle", "top", "trace-read", "users", "version", "why"}
