package wire

// OSDs and metadata daemons test the network between their hosts. The leading monitor says whom each
// one probes, and collects the results.
const (
	TProbe       Type = BaseCommon + 0x28
	TProbeReport Type = BaseMon + 0x30
	TProbePlan   Type = BaseMon + 0x31
)

// FeatureProbe in a dialler's Hello says that the connection carries only probes.
const FeatureProbe uint64 = 1 << 44

func init() {
	Register[Probe]()
	Register[ProbeReport]()
	Register[ProbePlan]()
}

// Probe carries data that fills packets of any size. It is echoed without the data.
type Probe struct {
	_msgpack struct{} `msgpack:",as_array"`
}

// ProbeReport is what a daemon has measured. It is sent every second, and answered by ProbePlan.
type ProbeReport struct {
	_msgpack struct{} `msgpack:",as_array"`
	Name     string   // "osd.3" or "mds.a"
	Addr     string
	Disk     DiskState // zero for an MDS
	Links    []LinkState
	Port     PortState `wire:"optional,6"`
}

// PortState is the traffic of the network interface that has a daemon's address. It is zero if unknown.
type PortState struct {
	_msgpack            struct{} `msgpack:",as_array"`
	BytesPerSecond      uint64   // since the last report, in the busier direction
	PeakBytesPerSecond  uint64   // the highest of about the last day
	ProbeBytesPerSecond uint64   // what the daemon's own probes, sent and received, have added
}

// DiskState describes the disk of an OSD.
type DiskState struct {
	_msgpack       struct{} `msgpack:",as_array"`
	Class          string   // as in OSDBoot; the class in the map overrides it
	WaitMs         uint32   // the age of its oldest unfinished probe or commit
	LatencyMs      uint32   // of the last probe that ended
	BytesPerSecond uint64   // read and written lately
}

// LinkState is the result of the recent probes of one peer.
type LinkState struct {
	_msgpack struct{} `msgpack:",as_array"`
	Peer     Instance
	SilentMs uint32 // for so long an answer has been due
	DelayMs  uint32 // every answer took at least so much longer than the quickest ever
	Sent     uint32 // TCP segments
	Lost     uint32 // those of them that had to be sent again
	Losses   uint32 // probes that lost a segment
}

// ProbePlan names the peers that the sender of a ProbeReport should probe.
type ProbePlan struct {
	_msgpack struct{} `msgpack:",as_array"`
	Targets  []ProbeTarget
}

// ProbeTarget is a daemon that answers probes.
type ProbeTarget struct {
	_msgpack struct{} `msgpack:",as_array"`
	Instance Instance
	Addr     string
}

// WireType implements Message.
func (*Probe) WireType() Type { return TProbe }

// WireType implements Message.
func (*ProbeReport) WireType() Type { return TProbeReport }

// WireType implements Message.
func (*ProbePlan) WireType() Type { return TProbePlan }
