package volume_test

import (
	"testing"

	"github.com/capstan-fs/capstan/internal/app/volume"
	"github.com/capstan-fs/capstan/internal/testkit/treetest"
)

func TestBadLayoutCreatesNothing(t *testing.T) {
	s := newSite(t)
	for _, bad := range []volume.Layout{{Pool: "absent"}, {Pool: "meta"}, {StripeUnit: 1000}, {StripeUnit: 3 << 20}, {StripeCount: 1025}} {
		_, err := s.Create(t.Context(), volume.Spec{Name: s.name, Size: size, Layout: bad})
		expectError(t, err, volume.ErrInvalid)
	}
	s.expectEntries()
}

func TestModifyChangesAllOrNothingOfWhatItNames(t *testing.T) {
	s := newSite(t)
	first := spec(s.name)
	first.Layout.ObjectSize = 1 << 20
	_, err := s.Create(t.Context(), first)
	treetest.Must(t, err)
	s.create(s.name, files{"a": "", "b": ""})
	s.awaitUsage(s.name, 0, 3)
	treetest.Must(t, s.Modify(t.Context(), volume.Spec{Name: s.name, MaxFiles: new(uint64(50)), Layout: volume.Layout{StripeCount: 4}}))
	for _, bad := range []volume.Spec{
		{MaxFiles: new(uint64(2)), Layout: volume.Layout{StripeCount: 8}},
		{MaxFiles: new(uint64(60)), Layout: volume.Layout{Pool: "absent"}},
	} {
		bad.Name = s.name
		expectError(t, s.Modify(t.Context(), bad), volume.ErrInvalid)
	}

	want := volume.Layout{Pool: "data", StripeUnit: 1 << 20, StripeCount: 4, ObjectSize: 1 << 20}
	if info, err := s.Get(t.Context(), s.name); err != nil || info.MaxFiles != 50 || info.Size != size || info.Layout != want {
		t.Errorf("the volume is %+v, %v", info, err)
	}
	_, err = s.Create(t.Context(), volume.Spec{Name: s.name, Size: size, MaxFiles: new(uint64(50)), Layout: volume.Layout{StripeCount: 2}})
	expectError(t, err, volume.ErrExists)
}
