// Package ownrecords names the directories at the root of the file system in which Capstan keeps its own
// records. Those records are rarely read or written, so they look unused to a tool that goes by times.
package ownrecords

// The directories.
const (
	CSI    = ".csi"    // attachments and claims of Kubernetes volumes
	S3     = ".s3"     // buckets, access keys and uploads
	Purges = ".purges" // the outcomes of scheduled purges and migrations
	// Volumes has an entry for each volume. Unlike the entries, what lies below them belongs to users.
	Volumes = "volumes"
)

// Trees lists the directories that hold nothing but records.
func Trees() []string { return []string{CSI, S3, Purges} }
