package wire

// Messages by which a client reserves space on an OSD for the writes that it accepts. They are
// sent only to an OSD whose Hello has FeatureSpaceGrants.
const (
	TSpaceRequest Type = BaseOSD + 0x40 + iota
	TSpaceGrant
)

// FeatureSpaceGrants in a Hello says that the sender knows SpaceRequest and SpaceGrant.
const FeatureSpaceGrants uint64 = 1 << 40

// SpaceLeaseNs is how long an OSD keeps the reservation of a connected client that is silent.
const SpaceLeaseNs = 300e9

func init() {
	Register[SpaceRequest]()
	Register[SpaceGrant]()
}

// SpaceRequest replaces the client's reservation; all zero gives it back. The unit is bytes.
type SpaceRequest struct {
	_msgpack struct{} `msgpack:",as_array"`
	Held     uint64   // accepted writes that are not acknowledged yet
	Credit   uint64   // rest of the last grant, which the client may spend until the answer arrives
	Need     uint64   // a write that waits
	Want     uint64   // the grant that it would like
}

// SpaceGrant answers SpaceRequest.
type SpaceGrant struct {
	_msgpack struct{} `msgpack:",as_array"`
	Bytes    uint64   // covers Held and all writes accepted since the request
	Full     bool     // Need would not fit even if nothing were reserved
	RenewNs  int64    // ask again after this long
}

// WireType implements Message.
func (*SpaceRequest) WireType() Type { return TSpaceRequest }

// WireType implements Message.
func (*SpaceGrant) WireType() Type { return TSpaceGrant }
