package daemon

import (
	"context"
	"strconv"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/internal/app/cluster/report"
	"github.com/capstan-fs/capstan/internal/base/metrics"
	"github.com/capstan-fs/capstan/mds"
	mdsserver "github.com/capstan-fs/capstan/mds/server"
	monserver "github.com/capstan-fs/capstan/mon/server"
	osdserver "github.com/capstan-fs/capstan/osd/server"
)

// The Prometheus metrics of each kind of daemon. metrics.Defs defines their names.

func monMetrics(ctx context.Context, run *monserver.Daemon, gauges *healthGauges) metrics.Source {
	return func(k *metrics.Sink) {
		k.Put("up", 1, "mon")
		s := run.State()
		k.Put("mon_leader", boolGauge(run.Leading()))
		k.Put("mon_osdmap_epoch", float64(s.OSD.Epoch))
		k.Put("mon_fsmap_epoch", float64(s.FS.Epoch))
		q := run.RaftState()
		for _, state := range []string{"Leader", "Follower", "Candidate", "Shutdown"} {
			k.Put("mon_raft_state", boolGauge(q.State == state), state)
		}
		k.Put("mon_raft_term", float64(q.Term))
		k.Put("mon_raft_commit_index", float64(q.Commit))
		k.Put("mon_raft_applied_index", float64(q.Applied))
		k.Put("mon_raft_last_contact_seconds", q.LastContact)
		k.Put("mon_blocklist", float64(len(s.OSD.Blocklist)))
		pgs := health.CountPGs(s.OSD)
		k.Put("mon_pgs", float64(pgs.Clean), "clean")
		k.Put("mon_pgs", float64(pgs.Stuck), "stuck")
		k.Put("mon_pgs", float64(pgs.Total-pgs.Clean-pgs.Stuck), "degraded")
		up, down, out := countOSDs(s.OSD)
		k.Put("mon_osds", float64(up), "up")
		k.Put("mon_osds", float64(down), "down")
		k.Put("mon_osds", float64(out), "out")
		var inactive uint64
		for r, in := range s.FS.Ranks {
			if s.FS.Wanted(r) && in.State != clustermap.RankActive && in.State != clustermap.RankStopping {
				inactive++
			}
		}
		k.Count("mon_ranks_inactive", inactive)
		k.Put("mon_standbys", float64(len(s.FS.Standbys)))
		if run.Leading() {
			gauges.put(ctx, k)
		}
	}
}

func countOSDs(m *clustermap.OSDMap) (up, down, out int) {
	for _, o := range m.OSDs {
		if o.Up {
			up++
		} else {
			down++
		}
		if !o.In {
			out++
		}
	}
	return up, down, out
}

func boolGauge(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

func osdMetrics(run *osdserver.Daemon) metrics.Source {
	return func(k *metrics.Sink) {
		k.Put("up", 1, "osd")
		m := run.Metrics()
		k.Count("slow_ops_total", m.Slow)
		k.Count("osd_ops_total", m.Stats.Reads, "read")
		k.Count("osd_ops_total", m.Stats.Writes, "write")
		k.Hist("osd_op_duration_seconds", &m.Latency.Reads, "read")
		k.Hist("osd_op_duration_seconds", &m.Latency.Writes, "write")
		k.Put("osd_ops_in_flight", float64(m.InFlight))
		k.Count("osd_resent_ops_total", m.Stats.Resent)
		k.Count("osd_dedup_hits_total", m.Stats.DedupHits)
		k.Count("osd_replications_total", m.Stats.Repls)
		k.Put("osd_extra_connections", float64(run.NetworkState().Lanes))
		k.Count("osd_reconciliations_total", m.Stats.Recons)
		k.Count("osd_recovered_objects_total", m.Stats.Copied)
		k.Count("osd_recovered_bytes_total", m.Stats.CopiedBytes)
		k.Count("osd_member_reads_total", m.Stats.MemberReads, "answered")
		k.Count("osd_member_reads_total", m.Stats.MemberRefused, "refused")
		k.Count("osd_direct_writes_total", m.Stats.DirectWrites, "shards")
		k.Count("osd_direct_writes_total", m.Stats.DirectFallbacks, "replicas")
		k.Count("osd_direct_reads_total", m.Stats.DirectReads)
		k.Count("osd_compressions_total", m.Stats.Compressed, "compressed")
		k.Count("osd_compressions_total", m.Stats.Incompressible, "incompressible")
		k.Count("osd_forgotten_pgs_total", m.Stats.Forgotten)
		k.Count("osd_corrupt_frames_total", m.Stats.CorruptFrames)
		k.Put("osd_compressed_bytes", float64(m.CompressedBytes))
		k.Put("osd_compression_saved_bytes", float64(m.CompressionSaving))
		k.Count("osd_read_leases_total", m.Stats.Lent)
		k.Count("osd_filled_by_log_total", m.Stats.ByLog)
		k.Count("osd_strays_removed_total", m.Stats.Strays)
		k.Count("osd_pgs_split_total", m.Stats.Splits)
		k.Put("osd_splits_unfinished", float64(m.Store.Backlogs))
		k.Count("osd_split_records_moved_total", m.Store.Rekeyed)
		k.Put("osd_backlog_bytes", float64(m.Backlog.ClientBytes+m.Backlog.PeerBytes))
		k.Count("osd_writes_delayed_total", m.Backlog.Delayed)
		k.Put("osd_missing_objects", float64(m.Missing))
		for state, n := range m.PGs {
			k.Put("osd_pgs", float64(n), state)
		}
		k.Put("osd_map_epoch", float64(m.Epoch))
		k.Put("osd_store_bytes", float64(m.Total))
		k.Put("osd_store_used_bytes", float64(m.Used))
		k.Count("osd_log_commits_total", m.Store.Commits)
		k.Count("osd_log_bytes_total", m.Store.LogBytes)
		k.Hist("osd_log_commit_duration_seconds", &m.Store.CommitTook)
		k.Count("osd_transactions_total", m.Store.Txns)
		k.Count("osd_checkpoints_total", m.Store.Checkpoints)
		k.Count("osd_bad_blocks_total", m.Store.BadBlocks)
		k.Count("osd_host_full_total", m.Store.HostFull)
	}
}

func mdsMetrics(run *mdsserver.Daemon) metrics.Source {
	return func(k *metrics.Sink) {
		k.Put("up", 1, "mds")
		m := run.Metrics()
		k.Count("slow_ops_total", m.Slow)
		k.Put("mds_state", 1, m.State)
		k.Put("mds_lease_seconds", float64(m.LeaseMs)/1e3)
		k.Put("mds_held_messages", float64(m.Held))
		k.Hist("mds_step_duration_seconds", &m.Steps.Durations)
		k.Put("mds_step_longest_seconds", m.Steps.Longest.Seconds())
		k.Count("mds_step_work_total", m.Steps.Work)
		k.Put("mds_step_work_max", float64(m.Steps.MostWork))
		k.Count("mds_requests_total", m.Counts.Requests)
		for i := range m.Latency.Ops {
			if name := mds.OpName(i); name != "" && m.Latency.Ops[i].Count() > 0 {
				k.Hist("mds_request_duration_seconds", &m.Latency.Ops[i], name)
			}
		}
		k.Hist("mds_wait_duration_seconds", &m.Latency.Waits)
		k.Put("mds_requests_waiting", float64(m.Gauges.Parked))
		k.Count("mds_requests_parked_total", m.Counts.Parked)
		k.Count("mds_lock_transitions_total", m.Moves)
		k.Count("mds_cap_grants_total", m.Counts.Grants)
		k.Count("mds_cap_revokes_total", m.Counts.Revokes)
		k.Count("mds_cap_revokes_repeated_total", m.Counts.AskedAgain)
		k.Put("mds_revokes_open", float64(m.Gauges.Asks))
		k.Count("mds_redirects_total", m.Counts.Redirects)
		k.Put("mds_load", m.Load)
		k.Count("mds_balance_moves_total", m.Balance.Moves, "moved")
		k.Count("mds_balance_moves_total", m.Balance.Refused, "refused")
		k.Count("mds_balance_placed_total", m.Balance.Placed)
		k.Count("mds_replica_reads_total", m.Gauges.ReplicaAnswers, "answered")
		k.Count("mds_replica_reads_total", m.Gauges.ReplicaRefusals, "refused")
		k.Count("mds_replica_withdrawals_total", m.Gauges.Withdrawals)
		k.Put("mds_replica_clients", float64(m.Gauges.Loans))
		k.Put("mds_watches", float64(m.Gauges.Watches))
		k.Count("mds_watched_changes_total", m.Gauges.WatchedChanges)
		k.Count("mds_watch_overflows_total", m.Gauges.WatchOverflows)
		k.Count("mds_audit_records_total", m.Gauges.Audit.Count)
		k.Count("mds_audit_dropped_total", m.Gauges.Audit.Dropped)
		k.Put("mds_audit_backlog_bytes", float64(m.Gauges.Audit.BacklogBytes))
		k.Count("mds_balance_undone_total", m.Balance.Undone)
		k.Count("mds_handovers_total", m.Freezes.Moved, "moved")
		k.Count("mds_handovers_total", m.Freezes.GaveUp, "too_long")
		k.Put("mds_frozen_seconds_total", float64(m.Freezes.FrozenNs)/1e9)
		k.Put("mds_frozen_longest_seconds", float64(m.Freezes.LongestNs)/1e9)
		k.Count("mds_evictions_total", m.Counts.Evictions)
		k.Put("mds_absent_clients", float64(m.Gauges.Absent))
		k.Count("mds_client_losses_total", m.Gauges.Losses)
		for state, n := range m.Gauges.Sessions {
			k.Put("mds_sessions", float64(n), state)
		}
		k.Put("mds_caps", float64(m.Gauges.Caps))
		k.Put("mds_leases", float64(m.Gauges.Leases))
		k.Put("mds_inodes", float64(m.Gauges.Inodes))
		for _, u := range m.Users {
			uid := strconv.FormatUint(uint64(u.UID), 10)
			k.Put("mds_user_bytes", float64(u.Bytes), u.Path, uid)
			k.Put("mds_user_files", float64(u.Files), u.Path, uid)
		}
		if s := m.Snapshots; s != nil {
			k.Put("mds_snapshots", float64(s.Live), "live")
			k.Put("mds_snapshots", float64(s.Deleted), "deleted")
			k.Put("mds_snapshots_of_users", float64(s.OfUsers))
			k.Put("mds_snapshot_schedules", float64(s.Schedules-s.FailingSchedules), "ok")
			k.Put("mds_snapshot_schedules", float64(s.FailingSchedules), "failing")
			k.Count("mds_snapshots_expended_total", s.Shed)
			for _, mirror := range s.Mirrors {
				k.Put("mds_mirror_lag_seconds", mirror.LagSeconds, mirror.Path, mirror.Role, mirror.Pair)
			}
		}
		k.Put("mds_dentries", float64(m.Gauges.Dentries))
		k.Count("mds_trimmed_total", m.Counts.Trimmed)
		k.Count("mds_fetches_total", m.Counts.Fetches)
		k.Count("mds_name_reads_total", m.Counts.NameReads)
		k.Count("mds_flushes_total", m.Counts.Flushes)
		k.Count("mds_purged_total", m.Counts.Purged)
		k.Put("mds_files_moving", float64(m.Gauges.FilesMoving))
		k.Count("mds_files_moved_total", m.Gauges.FilesMoved)
		k.Count("mds_moves_given_up_total", m.Gauges.MovesGivenUp)
		k.Count("mds_journal_writes_total", m.Shell.JournalWrites)
		k.Count("mds_journal_entries_total", m.Counts.Entries)
		k.Count("mds_journal_bytes_total", m.Shell.JournalBytes)
		k.Hist("mds_journal_write_duration_seconds", &m.Journal)
		k.Count("mds_journal_live_bytes", m.Gauges.JournalBytes)
		report.ObjecterMetrics(k, &m.Objects)
	}
}
