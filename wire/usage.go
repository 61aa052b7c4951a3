package wire

// While somebody runs `capstan top`, a rank asks its clients about the I/O that it does not see.
const (
	TUsageAsk Type = BaseMDS + 0x38 + iota
	TUsageReport
)

func init() {
	Register[UsageAsk]()
	Register[UsageReport]()
}

// UsageAsk makes a client with ClientUsage report what it has counted since the last ask, if
// anything, and count its I/O on the rank's files for another ForMs.
type UsageAsk struct {
	_msgpack struct{} `msgpack:",as_array"`
	ForMs    uint32
	First    bool // of a watch: older counts are dropped
}

// UsageReport answers it.
type UsageReport struct {
	_msgpack struct{} `msgpack:",as_array"`
	Rows     []UsageRow
}

// MaxUsageRows bounds a report. A rank ignores further rows.
const MaxUsageRows = 64

// UsageRow is the I/O of one user in one directory.
type UsageRow struct {
	_msgpack struct{} `msgpack:",as_array"`
	UID, PID uint32   // the latest caller
	Dir      Ino      // in which the client last saw the files
	File     Ino      // one of them, for a rank that does not have Dir
	Below    bool     // they are at any depth below Dir

	IOs, ReadBytes, WriteBytes uint64
	Waits, WaitNs              uint64 // for caps

	Job string `wire:"optional,4"` // of the callers
}

// MaxJobBytes limits the name of a Slurm job or a pod. A rank ignores a longer one.
const MaxJobBytes = 64

// WireType implements Message.
func (*UsageAsk) WireType() Type { return TUsageAsk }

// WireType implements Message.
func (*UsageReport) WireType() Type { return TUsageReport }
