package wire

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// A client under a rate limit asks the leading monitor for its share every second.
const (
	TRateReport Type = BaseMon + 0x28 + iota
	TRateGrant
)

func init() {
	Register[RateReport]()
	Register[RateGrant]()
}

// RateSubject is what a limit applies to: "key NAME", "volume NAME" or "user UID".
type RateSubject string

// KeySubject stands for the clients that use a key.
func KeySubject(name string) RateSubject { return RateSubject("key " + name) }

// VolumeSubject stands for the clients whose root is in a volume, or that have its key.
func VolumeSubject(name string) RateSubject { return RateSubject("volume " + name) }

// UserSubject stands for one user's calls on all clients.
func UserSubject(uid uint32) RateSubject { return RateSubject(fmt.Sprint("user ", uid)) }

// User is the inverse of UserSubject.
func (s RateSubject) User() (uid uint32, ok bool) {
	number, isUser := strings.CutPrefix(string(s), "user ")
	if !isUser {
		return 0, false
	}
	n, err := strconv.ParseUint(number, 10, 32)
	return uint32(n), err == nil && UserSubject(uint32(n)) == s
}

// RateSubjects returns those of a client with a key, which may be nil, and a clean, absolute root.
func RateSubjects(key *Identity, root string) (subjects []RateSubject) {
	if key != nil {
		subjects = append(subjects, KeySubject(key.Name))
	}
	if below, ok := strings.CutPrefix(root, "/volumes/"); ok {
		name, _, _ := strings.Cut(below, "/")
		return append(subjects, VolumeSubject(name))
	}
	if key != nil && key.Path != "" && strings.HasPrefix(key.Name, "volume.") { // an adopted volume
		name, _, _ := strings.Cut(strings.TrimPrefix(key.Name, "volume."), "@")
		return append(subjects, VolumeSubject(name))
	}
	return subjects
}

// MaxRate is the highest limit.
const MaxRate = 1 << 50

// RateLimit bounds the sum over all clients of a subject. A rate of 0 is no limit.
type RateLimit struct {
	_msgpack struct{}    `msgpack:",as_array"`
	Subject  RateSubject `json:"subject"`
	Bytes    uint64      `json:"bytes_per_second"`
	Ops      uint64      `json:"ops_per_second"`
}

// RateLimits is never changed in place. Its methods accept nil.
type RateLimits struct {
	_msgpack struct{}    `msgpack:",as_array"`
	Entries  []RateLimit // ordered by subject
}

// All returns the entries.
func (t *RateLimits) All() []RateLimit {
	if t == nil {
		return nil
	}
	return t.Entries
}

// Get returns the limit of a subject.
func (t *RateLimits) Get(s RateSubject) (RateLimit, bool) {
	i, ok := slices.BinarySearchFunc(t.All(), s, func(l RateLimit, s RateSubject) int { return cmp.Compare(l.Subject, s) })
	if !ok {
		return RateLimit{Subject: s}, false
	}
	return t.Entries[i], true
}

// MilliRate is a rate in thousandths per second: many clients may share a small limit.
type MilliRate uint64

// MilliRateOf converts a rate per second.
func MilliRateOf(perSecond float64) MilliRate { return MilliRate(min(perSecond, MaxRate) * 1000) }

// PerSecond is the inverse of MilliRateOf.
func (r MilliRate) PerSecond() float64 { return float64(r) / 1000 }

// RateDemand describes a client's use of bytes or operations since its last report.
type RateDemand struct {
	_msgpack    struct{} `msgpack:",as_array"`
	Share, Used MilliRate
	Limited     bool // it would have used more
}

// RateReport asks for a share of one limit.
type RateReport struct {
	_msgpack   struct{} `msgpack:",as_array"`
	Subject    RateSubject
	Bytes, Ops RateDemand
}

// RateGrant answers it. The shares hold until the next grant. 0 leaves a share as it is.
type RateGrant struct {
	_msgpack   struct{} `msgpack:",as_array"`
	Bytes, Ops MilliRate
}

// WireType implements Message.
func (*RateReport) WireType() Type { return TRateReport }

// WireType implements Message.
func (*RateGrant) WireType() Type { return TRateGrant }
