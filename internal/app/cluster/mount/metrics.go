package mount

import (
	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/fuse"
	"github.com/capstan-fs/capstan/internal/app/cluster/report"
	"github.com/capstan-fs/capstan/internal/base/metrics"
)

func mountMetrics(cl *client.Client, server *fuse.Server) metrics.Source {
	return func(k *metrics.Sink) {
		k.Put("up", 1, "mount")
		m := cl.Metrics()
		k.Count("slow_ops_total", m.Slow)
		for op, n := range fuse.Ops() {
			k.Count("mount_requests_total", n, op)
		}
		for what, h := range m.Waits {
			k.Hist("mount_wait_duration_seconds", &h, what)
		}
		k.Put("mount_inodes", float64(m.Inodes))
		k.Put("mount_open_inodes", float64(m.Open))
		k.Put("mount_dirty_inodes", float64(m.Dirty))
		k.Put("mount_unsafe_requests", float64(m.Kept))
		k.Count("mount_async_ops_total", m.Async)
		k.Count("mount_prefetch_bytes_total", m.PrefetchUsed, "used")
		k.Count("mount_prefetch_bytes_total", m.PrefetchWasted, "wasted")
		k.Count("mount_disk_cache_bytes_total", m.DiskHit, "hit")
		k.Count("mount_disk_cache_bytes_total", m.DiskMissed, "missed")
		k.Count("mount_disk_cache_bytes_total", m.DiskStored, "stored")
		k.Count("mount_disk_cache_errors_total", m.DiskErrors)
		k.Count("mount_woken_caps_total", m.Woken)
		batches := server.BatchStats()
		k.Count("mount_batch_items_total", batches.Read, "read")
		k.Count("mount_batch_items_total", batches.Declined, "declined")
		k.Count("mount_batch_items_total", batches.Failed, "failed")
		k.Count("mount_batch_bytes_total", batches.Bytes)
		k.Count("mount_batch_refused_total", batches.Refused)
		k.Put("mount_batch_memory_bytes", float64(batches.Memory))
		k.Count("mount_batch_cache_hit_bytes_total", m.SampleHit)
		k.Put("mount_batch_cache_bytes", float64(m.SampleMemory))
		inotify := server.InotifyStats()
		k.Put("mount_inotify_watches", float64(inotify.Followed), "followed")
		k.Put("mount_inotify_watches", float64(inotify.Suspended), "suspended")
		k.Count("mount_inotify_changes_total", inotify.Replayed, "replayed")
		k.Count("mount_inotify_changes_total", inotify.Failed, "failed")
		k.Count("mount_local_locks_total", m.LocalLocks)
		k.Put("mount_revokes_open", float64(m.Revoking))
		k.Put("mount_caps_valid_seconds", float64(m.ValidMs)/1e3)
		k.Put("mount_pending_losses", float64(m.PendingLosses))
		k.Put("mount_shared_mappings", float64(len(cl.SharedMappings())))
		k.Count("mount_sessions_total", m.Lives)
		report.ObjecterMetrics(k, &m.Objects)
	}
}
