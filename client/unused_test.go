package client

import (
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

// An older rank drops the condition from an OpUnlink, and may take over at any time.
func TestConditionalUnlinkIsNeverSentAsUnlink(t *testing.T) {
	r := &wire.Request{Op: wire.OpUnlink, Expect: &wire.Expect{Unused: &wire.Unused{}}}
	for flags, want := range map[wire.ReqFlags]wire.Op{
		0: wire.OpUnlinkUnused, wire.ReqRetry: wire.OpUnlinkUnused, wire.ReqReplay: wire.OpUnlink,
	} {
		r.Flags = flags
		if got := withUnlinkOp(r).(*wire.Request).Op; got != want || r.Op != wire.OpUnlink {
			t.Errorf("flags %d: sent as %v, kept as %v", flags, got, r.Op)
		}
	}
}
