// Package printed declares what commands print with --json, as a user's program would. So a test fails if a field
// is renamed, which it would not if it shared the program's own types.
package printed

import (
	"time"

	"github.com/capstan-fs/capstan/internal/base/userxattr"
	"github.com/capstan-fs/capstan/wire"
)

// Snapshot is a row of `snap ls` and `snap du`.
type Snapshot struct {
	Name    string    `json:"name"`
	ID      uint64    `json:"id"`
	Path    string    `json:"path"`
	Created time.Time `json:"created"`
	Bytes   uint64    `json:"bytes"`
	Files   uint64    `json:"files"`
	Deleted bool      `json:"deleted"`

	Taker *wire.SnapTerms `json:"taker"`
	*wire.SnapDetails
}

// Version is a row of `snap versions`.
type Version struct {
	Snapshot  string `json:"snapshot"`
	Snapshots int    `json:"snapshots"`
	Current   bool   `json:"current"`
}

// Restored is the result of `snap restore`.
type Restored struct {
	Changes   int    `json:"changes"`
	Bytes     uint64 `json:"bytes"`
	Directory string `json:"directory"`
	Before    string `json:"before"`
	Discarded uint64 `json:"discarded_files"`
	KeptQuota bool   `json:"kept_quota"`
}

// Round is a line of `mirror`.
type Round struct {
	Snapshot      string    `json:"snapshot"`
	Taken         time.Time `json:"taken"`
	LagSeconds    float64   `json:"lag_seconds"`
	Lacks         []string  `json:"lacks"`
	Promoted      bool      `json:"promoted"`
	Changes       int       `json:"changes"`
	Bytes         uint64    `json:"bytes"`
	UndoneIn      string    `json:"undone_in"`
	UndoneChanges int       `json:"undone_changes"`
	Carried       int       `json:"carried_snapshots"`
	Deleted       []string  `json:"deleted_snapshots"`
}

// Copied is the result of `copy`.
type Copied struct {
	Dirs      uint64 `json:"directories"`
	Files     uint64 `json:"files"`
	Links     uint64 `json:"links"`
	Unchanged uint64 `json:"unchanged"`
	Removed   uint64 `json:"removed"`
	Bytes     uint64 `json:"bytes"`
	Verified  uint64 `json:"verified"`
	Failures  uint64 `json:"failures"`
	Complete  bool   `json:"complete"`
}

// QuotaReport is that of `quota report`.
type QuotaReport struct {
	Accounting  bool       `json:"accounting"`
	Inodes      uint64     `json:"inodes"`
	Counted     uint64     `json:"counted"`
	Users       []QuotaRow `json:"users"`
	Groups      []QuotaRow `json:"groups"`
	Directories []QuotaRow `json:"directories"`
}

// QuotaRow is one of its users, groups or directories.
type QuotaRow struct {
	ID    uint64           `json:"id"`
	Path  string           `json:"path"`
	Bytes userxattr.Amount `json:"bytes"`
	Files userxattr.Amount `json:"files"`
}

// Largest is the result of `du`.
type Largest struct {
	Total Usage   `json:"total"`
	Rows  []Usage `json:"rows"`
}

// Usage is one of its rows.
type Usage struct {
	Path  string `json:"path"`
	Bytes uint64 `json:"bytes"`
	Files uint64 `json:"files"`
}

// Frame is a line of `top`.
type Frame struct {
	Seconds float64 `json:"seconds"`
	Total   Rates   `json:"total"`
	Tables  []struct {
		Rows []TopRow `json:"rows"`
	} `json:"tables"`
	Notes []string `json:"notes"`
}

// Rates are its figures.
type Rates struct {
	Ops     float64 `json:"ops_per_s"`
	Read    float64 `json:"read_bytes_per_s"`
	Write   float64 `json:"write_bytes_per_s"`
	Waiting float64 `json:"lock_waiting"`
}

// TopRow is one of its rows.
type TopRow struct {
	Rates
	ByOp map[string]float64 `json:"by_op"`
	UID  uint32             `json:"uid"`
	Job  string             `json:"job"`
	Host string             `json:"host"`
	Path string             `json:"path"`
}

// RankSubtrees is a row of `fs subtrees`.
type RankSubtrees struct {
	Subtrees []struct {
		Path string `json:"path"`
	} `json:"subtrees"`
}
