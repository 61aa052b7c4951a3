package report

import (
	"github.com/capstan-fs/capstan/internal/base/metrics"
	"github.com/capstan-fs/capstan/objecter"
)

// ObjecterMetrics adds the object I/O metrics of an MDS or mount.
func ObjecterMetrics(k *metrics.Sink, s *objecter.Stats) {
	k.Count("objecter_ops_total", s.Ops)
	k.Count("objecter_resent_total", s.Resent)
	k.Count("objecter_member_reads_total", s.MemberReads, "sent")
	k.Count("objecter_member_reads_total", s.MemberRefused, "refused")
	k.Count("objecter_member_reads_total", s.MemberSilent, "silent")
	k.Put("objecter_ops_open", float64(s.Open))
	k.Hist("objecter_op_duration_seconds", &s.Took)
}
