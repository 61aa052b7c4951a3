package fuse

import (
	"encoding/binary"
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// Minor versions of FUSE protocol 7 that the mount tells apart.
const (
	minorOldest           = 27 // Linux 4.18
	minorLongInit         = 36 // INIT has a second word of flags
	minorExpireOnly       = 38 // Linux 6.5, which also revalidates the target of a rename
	minorWritebackInPlace = 44 // write-back keeps the page until it is answered
	minorPrune            = 45 // NOTIFY_PRUNE
)

// protocolEnv names the environment variable that makes a mount treat the kernel as if it spoke an
// older protocol, such as 7.27. It lets tests run the code for older kernels on any host.
const protocolEnv = "CAPSTAN_FUSE_PROTOCOL"

// Offsets in an INIT request.
const (
	initMajor  = inHeader
	initMinor  = inHeader + 4
	initFlags  = inHeader + 12
	initFlags2 = inHeader + 16
)

// protocol is what a kernel offers in INIT.
type protocol struct {
	minor uint32
	flags uint64
}

// flagCounts says how many INIT flags exist up to each minor version. Flags are numbered in the
// order in which they were added.
var flagCounts = []struct{ minor, flags uint32 }{
	{27, 22}, {28, 24}, {29, 25}, {30, 26}, {31, 27}, {32, 28}, {35, 30}, {37, 34}, {38, 36},
	{39, 37}, {40, 40},
}

// readInit checks the kernel's first request and applies protocolEnv. It returns the request to
// answer, and what that offers.
func readInit(req []byte) ([]byte, protocol, error) {
	if op := opcode(req); op != opInit || len(req) < initFlags2 {
		return nil, protocol{}, fmt.Errorf("the kernel's first request is number %d with %d bytes, not INIT", op, len(req))
	}
	word := func(at int) uint32 { return binary.NativeEndian.Uint32(req[at:]) }
	p := protocol{minor: word(initMinor), flags: uint64(word(initFlags))}
	if p.flags&fuse.CAP_INIT_EXT != 0 && len(req) >= initFlags2+4 {
		p.flags |= uint64(word(initFlags2)) << 32
	}
	if p.minor < minorExpireOnly { // RHEL 8 and 9 have the flag without the rest
		p.flags &^= fuse.CAP_HAS_EXPIRE_ONLY
	}
	if v := os.Getenv(protocolEnv); v != "" {
		digits, ok := strings.CutPrefix(v, "7.")
		minor, err := strconv.ParseUint(digits, 10, 32)
		if !ok || err != nil {
			return nil, p, fmt.Errorf("%s=%q: want a protocol version such as 7.%d", protocolEnv, v, minorOldest)
		}
		p = p.limit(uint32(minor))
		req = p.rewrite(req)
	}
	if major := word(initMajor); major != 7 || p.minor < minorOldest {
		return nil, p, fmt.Errorf("the kernel speaks FUSE %d.%d; Capstan needs 7.%d (Linux 4.18) or later", major, p.minor, minorOldest)
	}
	return req, p, nil
}

// limit removes what is newer than a minor version.
func (p protocol) limit(minor uint32) protocol {
	p.minor = min(p.minor, minor)
	for _, c := range flagCounts {
		if minor <= c.minor {
			p.flags &= 1<<c.flags - 1
			break
		}
	}
	return p
}

// rewrite turns req into the INIT request of a kernel that offers p.
func (p protocol) rewrite(req []byte) []byte {
	binary.NativeEndian.PutUint32(req[initMinor:], p.minor)
	binary.NativeEndian.PutUint32(req[initFlags:], uint32(p.flags))
	if p.minor < minorLongInit || len(req) < initFlags2+4 {
		binary.NativeEndian.PutUint32(req, initFlags2)
		return req[:initFlags2]
	}
	binary.NativeEndian.PutUint32(req[initFlags2:], uint32(p.flags>>32))
	return req
}
