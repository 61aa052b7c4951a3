package health

import (
	"fmt"
	"slices"
	"strings"
)

// ShareProblems are those of volumes, S3 buckets and scheduled purges, as sentences. Only a client can find them, so they
// come from a package above this one.
type ShareProblems struct {
	Volumes, Clones, Buckets, Purges, Migrations, Records []string
	OverdueUploads                                        int
}

// Warnings has one for each kind.
func (p ShareProblems) Warnings() (warnings []Warning) {
	add := func(code, subject string, texts []string) {
		if more := len(texts) - shownFailures; more > 0 {
			texts = append(slices.Clip(texts[:shownFailures]), fmt.Sprintf("and %d more", more))
		}
		if len(texts) > 0 {
			warnings = append(warnings, warn(code, subject, "", "%s", strings.Join(texts, "; ")))
		}
	}
	add("VOLUME_UNUSABLE", "volumes", p.Volumes)
	add("CLONE_LEFT", "volumes", p.Clones)
	add("BUCKET_UNUSABLE", "s3", p.Buckets)
	add("PURGE_FAILING", "purges", p.Purges)
	add("MIGRATE_FAILING", "migrations", p.Migrations)
	add("RECORDS_UNTRUSTED", "records", p.Records)
	if p.OverdueUploads > 0 {
		add("UPLOADS_LEFT", "s3", []string{fmt.Sprintf("%d abandoned multipart uploads still take space", p.OverdueUploads)})
	}
	return warnings
}

// DelaysClients reports whether a new client would probably have to wait, or would hasten an eviction.
func DelaysClients(warnings []Warning) bool {
	return slices.ContainsFunc(warnings, func(w Warning) bool {
		return w.Severity == sevError || slices.Contains([]string{"RANK_RECOVERING", "RANK_THROTTLED", "WAITING",
			"NETWORK", "DISK_HUNG", "DAEMON_SILENT", "CLIENT_SILENT", "CLIENT_BLOCKED"}, w.Code)
	})
}

// DelaysClients also considers the waits that are still too short for a warning.
func (h *Report) DelaysClients() bool { return h.delayed || DelaysClients(h.Warnings) }

// Add adds warnings, and a note unless that is empty.
func (h *Report) Add(warnings []Warning, note string) {
	h.Warnings = append(h.Warnings, warnings...)
	h.Status = healthOf(h.Warnings).Status
	if h.Note != "" && note != "" {
		h.Note += "; "
	}
	h.Note += note
}
