package metrics

import (
	"fmt"
	"io"
	"slices"
	"strings"
)

// Type of a metric.
type Type string

// Types, as Prometheus names them.
const (
	Counter   Type = "counter"
	Gauge     Type = "gauge"
	Histogram Type = "histogram"
)

// Def describes one metric. Names carry their unit last, in Prometheus's base units.
type Def struct {
	Name   string
	Type   Type
	Of     string // which daemons have it
	Labels []string
	Help   string
}

func d(name string, t Type, of, help string, labels ...string) Def {
	return Def{"capstan_" + name, t, of, labels, help}
}

// Defs is the table of everything that is shown.
var Defs = []Def{
	d("up", Gauge, "all", "1 while the daemon responds.", "role"),
	d("encrypted", Gauge, "mon osd", "1 if all that the daemon stores is encrypted."),
	d("slow_ops_total", Counter, "osd mds mount", "Operations slower than slow_op."),

	d("job_ops_per_second", Gauge, "top", "Metadata requests of one of the 50 busiest jobs, from `capstan top --metrics`.", "jobid", "user"),
	d("job_read_bytes_per_second", Gauge, "top", "Bytes that such a job reads.", "jobid", "user"),
	d("job_write_bytes_per_second", Gauge, "top", "Bytes that it writes.", "jobid", "user"),
	d("job_lock_waiters", Gauge, "top", "Mean number of its calls that wait for a lock.", "jobid", "user"),

	d("mon_leader", Gauge, "mon", "1 on the leader."),
	d("mon_osdmap_epoch", Gauge, "mon", "Latest OSDMap epoch applied."),
	d("mon_fsmap_epoch", Gauge, "mon", "Latest FSMap epoch applied."),
	d("mon_raft_state", Gauge, "mon", "1 for the current Raft state.", "state"),
	d("mon_raft_term", Gauge, "mon", "Raft term; growth means elections."),
	d("mon_raft_commit_index", Gauge, "mon", "Raft's commit index."),
	d("mon_raft_applied_index", Gauge, "mon", "Raft's applied index."),
	d("mon_raft_last_contact_seconds", Gauge, "mon", "Time since contact with the leader; 0 on the leader, -1 if never."),
	d("mon_pgs", Gauge, "mon", "PGs: clean, degraded, stuck.", "state"),
	d("mon_osds", Gauge, "mon", "OSDs: up, down, out.", "state"),
	d("mon_ranks_inactive", Gauge, "mon", "Ranks that are failed, damaged or recovering."),
	d("mon_standbys", Gauge, "mon", "Standby metadata daemons."),
	d("mon_blocklist", Gauge, "mon", "Fenced instances."),
	d("mon_health", Gauge, "mon", "On the leader, the warnings of `capstan health` with this code, whose severity is warn or error. Those that only a daemon knows are up to a minute old.", "code", "severity"),
	d("mon_health_checked", Gauge, "mon", "On the leader, 0 if its last health check has failed, so that `capstan_mon_health` is outdated."),

	d("osd_ops_total", Counter, "osd", "Operations received as primary.", "op"),
	d("osd_op_duration_seconds", Histogram, "osd", "Operation latency at the primary.", "op"),
	d("osd_ops_in_flight", Gauge, "osd", "Unanswered operations."),
	d("osd_resent_ops_total", Counter, "osd", "Writes resent by clients."),
	d("osd_dedup_hits_total", Counter, "osd", "Resent writes answered from the dedup table."),
	d("osd_replications_total", Counter, "osd", "Replication messages sent."),
	d("osd_extra_connections", Gauge, "osd", "Further connections to peers that get many large writes."),
	d("osd_reconciliations_total", Counter, "osd", "Log reconciliations run as primary."),
	d("osd_recovered_objects_total", Counter, "osd", "Objects copied to learners."),
	d("osd_recovered_bytes_total", Counter, "osd", "Bytes copied to learners."),
	d("osd_direct_writes_total", Counter, "osd", "Whole objects written to an erasure-coded pool, as shards or else as replicas.", "stored"),
	d("osd_direct_reads_total", Counter, "osd", "Ranges of shards sent straight to clients."),
	d("osd_compressions_total", Counter, "osd", "Attempts to compress an object, compressed or incompressible.", "result"),
	d("osd_forgotten_pgs_total", Counter, "osd", "PGs in which the disk was found to lack acknowledged writes."),
	d("osd_corrupt_frames_total", Counter, "osd", "Compressions and reads in which a frame did not expand to its data."),
	d("osd_compressed_bytes", Gauge, "osd", "Data that is stored compressed, in the PGs that this OSD leads."),
	d("osd_compression_saved_bytes", Gauge, "osd", "Space on all OSDs that the compression of this data saves."),
	d("osd_member_reads_total", Counter, "osd", "Reads received as non-primary, answered or refused.", "answer"),
	d("osd_read_leases_total", Counter, "osd", "Read leases granted to members."),
	d("osd_filled_by_log_total", Counter, "osd", "Log-based recoveries run as primary."),
	d("osd_strays_removed_total", Counter, "osd", "Stray PG copies removed."),
	d("osd_pgs_split_total", Counter, "osd", "PGs split."),
	d("osd_splits_unfinished", Gauge, "osd", "PG splits whose object records still move in the background."),
	d("osd_split_records_moved_total", Counter, "osd", "Object records moved in the background after PG splits."),
	d("osd_backlog_bytes", Gauge, "osd", "Large writes that wait here until the disks have stored earlier ones."),
	d("osd_writes_delayed_total", Counter, "osd", "Large writes that had to wait for the disks to store earlier ones."),
	d("osd_missing_objects", Gauge, "osd", "Objects still to be recovered to this OSD."),
	d("osd_pgs", Gauge, "osd", "PGs here: primary_active, primary_waiting, member, learner, none.", "state"),
	d("osd_map_epoch", Gauge, "osd", "Latest OSDMap epoch received."),
	d("osd_store_bytes", Gauge, "osd", "Size of the store."),
	d("osd_store_used_bytes", Gauge, "osd", "Space used in the store."),
	d("osd_log_commits_total", Counter, "osd", "Write-ahead log commits, one or two fdatasyncs each."),
	d("osd_log_bytes_total", Counter, "osd", "Bytes written to the write-ahead log."),
	d("osd_log_commit_duration_seconds", Histogram, "osd", "Log commit latency, including fdatasync."),
	d("osd_transactions_total", Counter, "osd", "Transactions submitted to the store."),
	d("osd_checkpoints_total", Counter, "osd", "Checkpoints of the metadata database."),
	d("osd_bad_blocks_total", Counter, "osd", "Blocks whose checksum did not match."),
	d("osd_host_full_total", Counter, "osd", "Writes retried because the host file system was full."),

	d("mds_state", Gauge, "mds", "1 for the current rank state.", "state"),
	d("mds_lease_seconds", Gauge, "mds", "Time left on the rank's lease from the monitors."),
	d("mds_held_messages", Gauge, "mds", "Messages waiting for the rank's lease."),
	d("mds_step_duration_seconds", Histogram, "mds", "Duration of the rank's steps, during which it serves nothing else."),
	d("mds_step_longest_seconds", Gauge, "mds", "Longest step since the rank started."),
	d("mds_step_work_total", Counter, "mds", "Work of all steps, in inodes, caps, requests and other items visited."),
	d("mds_step_work_max", Gauge, "mds", "Most work in one step since the rank started."),
	d("mds_requests_total", Counter, "mds", "Client requests."),
	d("mds_request_duration_seconds", Histogram, "mds", "Request latency, excluding the reply's wait for the journal.", "op"),
	d("mds_wait_duration_seconds", Histogram, "mds", "Latency of requests that waited for a lock, cap or object."),
	d("mds_requests_waiting", Gauge, "mds", "Requests currently waiting."),
	d("mds_requests_parked_total", Counter, "mds", "Requests that had to wait."),
	d("mds_lock_transitions_total", Counter, "mds", "Lock state transitions."),
	d("mds_cap_grants_total", Counter, "mds", "Cap grant messages sent."),
	d("mds_cap_revokes_total", Counter, "mds", "Cap revokes sent."),
	d("mds_cap_revokes_repeated_total", Counter, "mds", "Revokes repeated after half of revoke_deadline."),
	d("mds_revokes_open", Gauge, "mds", "Unanswered cap and lease revokes."),
	d("mds_redirects_total", Counter, "mds", "Requests redirected to another rank."),
	d("mds_load", Gauge, "mds", "Estimated request load; 1 is one CPU."),
	d("mds_balance_moves_total", Counter, "mds", "Balancer migrations by outcome, counted at rank 0.", "state"),
	d("mds_replica_reads_total", Counter, "mds", "Lookups and listings received as a read replica: answered, refused.", "result"),
	d("mds_replica_withdrawals_total", Counter, "mds", "Inodes taken back from read replicas, to change or move them."),
	d("mds_replica_clients", Gauge, "mds", "Clients that this rank sends to read replicas."),
	d("mds_watches", Gauge, "mds", "Subscriptions of clients to the changes of a file or directory."),
	d("mds_watched_changes_total", Counter, "mds", "Changes collected for subscribers."),
	d("mds_watch_overflows_total", Counter, "mds", "Subscriptions ended because their client had fallen behind."),
	d("mds_audit_records_total", Counter, "mds", "Changes in audited trees."),
	d("mds_audit_dropped_total", Counter, "mds", "Audit records dropped before they could be stored."),
	d("mds_audit_backlog_bytes", Gauge, "mds", "Audit records that are only in the journal."),
	d("mds_balance_placed_total", Counter, "mds", "New directories that a busy rank gave to other ranks."),
	d("mds_balance_undone_total", Counter, "mds", "Balancer plans reverted."),
	d("mds_handovers_total", Counter, "mds", "Subtree exports, completed or abandoned over mds_freeze_budget.", "state"),
	d("mds_frozen_seconds_total", Counter, "mds", "Time subtrees spent frozen."),
	d("mds_frozen_longest_seconds", Gauge, "mds", "Longest freeze since the rank started."),
	d("mds_evictions_total", Counter, "mds", "Clients evicted."),
	d("mds_absent_clients", Gauge, "mds", "Evicted clients that may still return with their changes."),
	d("mds_client_losses_total", Counter, "mds", "Entries of `capstan lost` that mounts have reported."),
	d("mds_sessions", Gauge, "mds", "Sessions by state.", "state"),
	d("mds_caps", Gauge, "mds", "Caps that clients hold."),
	d("mds_leases", Gauge, "mds", "Dentry leases that clients hold."),
	d("mds_inodes", Gauge, "mds", "Inodes in the cache."),
	d("mds_snapshots", Gauge, "mds", "Snapshots that are live, or deleted but still stored. Only rank 0 reports snapshots.", "state"),
	d("mds_snapshots_of_users", Gauge, "mds", "Those of them that take the share of a user or key."),
	d("mds_snapshot_schedules", Gauge, "mds", "Snapshot schedules, by whether their last attempt was ok or is failing.", "state"),
	d("mds_snapshots_expended_total", Counter, "mds", "Expendable snapshots that were deleted for lack of space."),
	d("mds_mirror_lag_seconds", Gauge, "mds", "Age of the last finished round, for up to 100 of root's mirrors. The role is source or target.", "path", "role", "pair"),
	d("mds_user_bytes", Gauge, "mds", "Bytes of the ten largest users of a tree with accounting.", "path", "uid"),
	d("mds_user_files", Gauge, "mds", "Files and directories of those users.", "path", "uid"),
	d("mds_dentries", Gauge, "mds", "Dentries in the cache."),
	d("mds_trimmed_total", Counter, "mds", "Inodes trimmed from the cache."),
	d("mds_fetches_total", Counter, "mds", "Directories and fragments read whole from objects."),
	d("mds_name_reads_total", Counter, "mds", "Reads of single directory entries that were not cached."),
	d("mds_flushes_total", Counter, "mds", "Directories written to objects."),
	d("mds_purged_total", Counter, "mds", "Unlinked files purged."),
	d("mds_files_moving", Gauge, "mds", "Files that may have objects in two pools, because they are being moved."),
	d("mds_files_moved_total", Counter, "mds", "Files whose data has been moved to another pool."),
	d("mds_moves_given_up_total", Counter, "mds", "Copies in another pool that were dropped, because the file had changed or the command had failed."),
	d("mds_journal_writes_total", Counter, "mds", "Journal writes."),
	d("mds_journal_entries_total", Counter, "mds", "Journal entries appended."),
	d("mds_journal_bytes_total", Counter, "mds", "Journal bytes written."),
	d("mds_journal_write_duration_seconds", Histogram, "mds", "Journal write latency."),
	d("mds_journal_live_bytes", Gauge, "mds", "Journal bytes a replay would read."),
	d("objecter_ops_total", Counter, "mds mount", "Object operations sent."),
	d("objecter_member_reads_total", Counter, "mds mount", "Reads at non-primaries: sent, refused or timed out.", "state"),
	d("objecter_resent_total", Counter, "mds mount", "Operations resent after a map or connection change."),
	d("objecter_ops_open", Gauge, "mds mount", "Unanswered object operations."),
	d("objecter_op_duration_seconds", Histogram, "mds mount", "Object operation latency."),

	d("s3_requests_total", Counter, "s3", "S3 requests by operation, and by code: OK, or an error such as InternalError.", "op", "code"),
	d("s3_request_duration_seconds", Histogram, "s3", "Time until the response begins.", "op"),
	d("s3_bytes_total", Counter, "s3", "Object data: received, sent, or copied to complete multipart uploads.", "direction"),
	d("s3_sorted_names_total", Counter, "s3", "Directory entries read for listings."),
	d("s3_expired_uploads_total", Counter, "s3", "Abandoned uploads that were removed."),

	d("mount_requests_total", Counter, "mount", "FUSE requests, over all mounts of the process.", "op"),
	d("mount_wait_duration_seconds", Histogram, "mount", "Time FUSE requests waited, by slow-operation stage.", "for"),
	d("mount_inodes", Gauge, "mount", "Inodes in the client's cache."),
	d("mount_open_inodes", Gauge, "mount", "Open inodes."),
	d("mount_dirty_inodes", Gauge, "mount", "Inodes with unflushed size or times."),
	d("mount_unsafe_requests", Gauge, "mount", "Requests and flushes not yet journaled."),
	d("mount_async_ops_total", Counter, "mount", "Operations completed under a delegation, without waiting for a rank."),
	d("mount_prefetch_bytes_total", Counter, "mount", "Data of small files read ahead of their open: used, wasted.", "outcome"),
	d("mount_disk_cache_bytes_total", Counter, "mount", "File data and the cache in cache_dir: hit, missed, stored.", "outcome"),
	d("mount_disk_cache_errors_total", Counter, "mount", "Damaged entries in cache_dir, and failures of its disk."),
	d("mount_woken_caps_total", Counter, "mount", "Lookups that a dormant cap has answered."),
	d("mount_batch_items_total", Counter, "mount", "Items of batch reads: read, failed, or declined and left to open and read.", "outcome"),
	d("mount_batch_bytes_total", Counter, "mount", "File data that batch reads have returned."),
	d("mount_batch_refused_total", Counter, "mount", "Batches refused for an unknown caller or a full queue."),
	d("mount_batch_memory_bytes", Gauge, "mount", "Memory of queued items and unread results."),
	d("mount_batch_cache_bytes", Gauge, "mount", "Memory of the results that batch reads keep for the next epoch."),
	d("mount_batch_cache_hit_bytes_total", Counter, "mount", "File data that batch reads have found there."),
	d("mount_inotify_watches", Gauge, "mount", "Inodes with an inotify watch, followed or suspended.", "state"),
	d("mount_inotify_changes_total", Counter, "mount", "Changes of other hosts for inotify, replayed or failed.", "result"),
	d("mount_local_locks_total", Counter, "mount", "File locks and unlocks that the mount has granted without a rank."),
	d("mount_revokes_open", Gauge, "mount", "Revokes in progress."),
	d("mount_caps_valid_seconds", Gauge, "mount", "Session validity left; negative when expired."),
	d("mount_pending_losses", Gauge, "mount", "Entries of `capstan lost` that make a sync fail."),
	d("mount_shared_mappings", Gauge, "mount", "Files, up to 64, in whose mappings a lock can hang between hosts."),
	d("mount_sessions_total", Counter, "mount", "Sessions opened; rises after an eviction."),
}

var byName = func() map[string]*Def {
	m := map[string]*Def{}
	for i := range Defs {
		x := &Defs[i]
		if m[x.Name] != nil || x.Help == "" || x.Type == Counter != strings.HasSuffix(x.Name, "_total") {
			panic("metrics: row " + x.Name + " is wrong") // the first test sees it
		}
		m[x.Name] = x
	}
	return m
}()

// WriteDocs writes docs/reference/metrics.md.
func WriteDocs(w io.Writer) error {
	var b strings.Builder
	b.WriteString("# Metrics\n\n" +
		"<!-- Generated by make docs from internal/base/metrics/defs.go. -->\n\n" +
		"Daemons and mounts serve Prometheus metrics at `/metrics` when `metrics_listen` is set.\n" +
		"`capstan dev up` enables them on free ports, which `capstan dev status` shows. The endpoint has no\n" +
		"authentication, so bind it to a trusted network. See [Monitoring](../guides/monitoring.md#collect-metrics-with-prometheus).\n\n" +
		"Every sample also has a `daemon` label (`osd.0`, `mds.a`, `mount:/mnt`). The standard `go_*` and\n" +
		"`process_*` metrics are included. Histogram buckets double from 2 µs.\n\n" +
		"| metric | type | source | labels | meaning |\n" +
		"|---|---|---|---|---|\n")
	for _, x := range Defs {
		fmt.Fprintf(&b, "| `%s` | %s | %s | %s | %s |\n", x.Name, x.Type, x.Of, strings.Join(x.Labels, ", "), x.Help)
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// Names lists the metrics of one sort of daemon.
func Names(of string) (out []string) {
	for _, x := range Defs {
		if x.Of == "all" || slices.Contains(strings.Fields(x.Of), of) {
			out = append(out, x.Name)
		}
	}
	return out
}
