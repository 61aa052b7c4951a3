// Package usage counts what each client and user does in each directory, for `capstan top` and the
// dashboard. A rank fills a Meter while somebody watches, and tools add up the Windows that it cuts.
//
//	requests, lock waits ──▶ ┌───────┐
//	                         │ Meter │ ──▶ Window ──▶ admin command "top"
//	clients' byte counts ──▶ └───────┘
//
// The package is pure. Start at meter.go.
package usage

import "github.com/capstan-fs/capstan/wire"

// Counts are the totals of one row over one window.
type Counts struct {
	Ops        uint64 `json:"ops,omitempty"` // requests that the rank has run
	IOs        uint64 `json:"ios,omitempty"` // reads and writes of file data
	ReadBytes  uint64 `json:"read_bytes,omitempty"`
	WriteBytes uint64 `json:"write_bytes,omitempty"`
	Waits      uint64 `json:"waits,omitempty"`   // waits for a lock or for caps that began
	WaitNs     uint64 `json:"wait_ns,omitempty"` // time in such waits, also those that go on
}

// Add adds o to c.
func (c *Counts) Add(o Counts) {
	c.Ops += o.Ops
	c.IOs += o.IOs
	c.ReadBytes += o.ReadBytes
	c.WriteBytes += o.WriteBytes
	c.Waits += o.Waits
	c.WaitNs += o.WaitNs
}

// Row is what one Actor did in one directory.
type Row struct {
	Path  string   `json:"path"` // "": unknown, as for a deleted file
	Ino   wire.Ino `json:"ino,omitempty"`
	Below bool     `json:"below,omitempty"` // the row sums up directories at or below Path
	Counts
	ByOp []OpCount `json:"by_op,omitempty"`
}

// OpCount is the part of Counts.Ops that one operation has.
type OpCount struct {
	Op string `json:"op"`
	N  uint64 `json:"n"`
}

// Actor is one user in one job on one client. The one without a Client stands for all beyond MaxActors.
type Actor struct {
	Client string `json:"client"`
	Host   string `json:"host"` // host name and mount point
	UID    uint32 `json:"uid"`
	Job    string `json:"job,omitempty"` // a Slurm job or a pod
	PID    uint32 `json:"pid,omitempty"` // a thread that has called
	Rows   []*Row `json:"rows"`
}

// Window is what a rank has counted between two cuts.
type Window struct {
	Ns     int64    `json:"ns"`
	Actors []*Actor `json:"actors"`
	// OldClients counts the sessions whose release reports no bytes.
	OldClients int `json:"old_clients,omitempty"`
}

// Reply answers the admin command "top". W is Window, or a Window's encoding.
type Reply[W any] struct {
	Windows []W    `json:"windows"` // those after the command's cursor, oldest first
	Cursor  string `json:"cursor"`  // the argument of the next command
	NextMs  int64  `json:"next_ms"` // until there is another window
}
