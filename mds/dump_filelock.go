package mds

// FileLockInfo is one flock or fcntl lock that is held or awaited. The ticket is the grant's,
// or a waiter's place in the queue.
type FileLockInfo struct {
	Kind    string `json:"kind"` // flock, or fcntl: POSIX and OFD locks
	Client  string `json:"client"`
	Host    string `json:"host,omitempty"`
	Owner   string `json:"owner"`
	PID     uint32 `json:"pid"`
	Type    string `json:"type"` // read or write
	Start   uint64 `json:"start"`
	End     uint64 `json:"end"` // inclusive; 9223372036854775807: to the end of the file
	Ticket  uint64 `json:"ticket"`
	Waiting bool   `json:"waiting,omitempty"`
	Thread  uint32 `json:"thread,omitempty"` // of a waiter: its thread on that host, unless a failover has come between
	WaitsMs int64  `json:"waits_ms,omitempty"`
	Told    bool   `json:"told,omitempty"` // its client knows its place: the next rank will too
}
