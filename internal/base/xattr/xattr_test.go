package xattr

import (
	"reflect"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

func named(owner, mask, other uint16) []byte {
	return acl{{aclUserObj, owner, 0}, {aclUser, 7, 1000}, {aclGroupObj, 5, 0}, {aclMask, mask, 0}, {aclOther, other, 0}}.encode()
}

func TestInherit(t *testing.T) {
	dir := []wire.KV{{Key: DefaultACL, Val: named(7, 7, 1)}}
	for name, tc := range map[string]struct {
		mode, want uint32
		dir, list  []wire.KV
	}{
		"umask":     {modeFile | 0o666, modeFile | 0o644, nil, nil},
		"symlink":   {modeLink | 0o777, modeLink | 0o777, dir, nil},
		"file":      {modeFile | 0o666, modeFile | 0o660, dir, []wire.KV{{Key: AccessACL, Val: named(6, 6, 0)}}},
		"directory": {modeDir | 0o757, modeDir | 0o751, dir, []wire.KV{{Key: AccessACL, Val: named(7, 5, 1)}, dir[0]}},
	} {
		if mode, list := Inherit(tc.mode, 0o022, nil, tc.dir); mode != tc.want || !reflect.DeepEqual(list, tc.list) {
			t.Errorf("%s: mode %o with %v", name, mode, list)
		}
	}
}

func TestApply(t *testing.T) {
	plain := acl{{aclUserObj, 4, 0}, {aclGroupObj, 4, 0}, {aclOther, 0, 0}}.encode()
	list := []wire.KV{{Key: AccessACL, Val: named(6, 6, 0)}}
	for name, tc := range map[string]struct {
		r    wire.Request
		want Outcome
	}{
		"an ACL that a mode can say": {wire.Request{Op: wire.OpSetxattr, Xname: AccessACL, Xval: plain}, Outcome{0, true, 0o440, []wire.KV{}}},
		"a damaged one":              {wire.Request{Op: wire.OpSetxattr, Xname: AccessACL, Xval: plain[:12]}, Outcome{Errno: eInval}},
		"removing an absent one":     {wire.Request{Op: wire.OpRmxattr, Xname: DefaultACL}, Outcome{}},
		"removing an absent xattr":   {wire.Request{Op: wire.OpRmxattr, Xname: "user.a"}, Outcome{Errno: eNoData}},
	} {
		if got := Apply(&tc.r, 0o660, list); !reflect.DeepEqual(got, tc.want) {
			t.Errorf("%s: %+v", name, got)
		}
	}
	if got := Apply(&wire.Request{Op: wire.OpSetxattr, Xname: AccessACL, Xval: plain}, 0o4440, nil); got.Changed || got.Errno != 0 {
		t.Errorf("an ACL that repeats the mode would move ctime: %+v", got)
	}
}
