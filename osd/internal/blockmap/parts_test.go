package blockmap

import (
	"encoding/binary"
	"encoding/hex"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/internal/base/frames"
)

// compressedSample has a frame for each block, and shards of one block. Frame 3 spans both.
func compressedSample() *Map {
	m := sample()
	m.Blocks[0] = 0b111111
	m.Frames = &frames.Table{FrameBytes: blockBytes, PlainBytes: size}
	for i, n := range []uint16{1000, 2000, 1000, 500, 3000, 100} {
		m.Frames.Entries = binary.LittleEndian.AppendUint16(m.Frames.Entries, n-1)
		m.Frames.Entries = binary.LittleEndian.AppendUint32(m.Frames.Entries, uint32(i))
	}
	return m
}

func TestTheRecordOfFramesNeverChanges(t *testing.T) {
	tried := sample()
	tried.Tried = true
	for end, m := range map[string]*Map{
		"c4013f93cd1000cd5064c424e70300000000cf0701000000e70302000000f30103000000b70b04000000630005000000": compressedSample(),
		"c4013bc0c3": tried,
	} {
		if got := hex.EncodeToString(m.Step().Data); !strings.HasSuffix(got, end) {
			t.Errorf("the record is %s", got)
		}
		if got, err := Decode(m.Step().Data); err != nil || !reflect.DeepEqual(got, m) {
			t.Errorf("it decodes to %+v: %v", got, err)
		}
	}
}

func TestFramesThatDoNotFitTheMapAreRefused(t *testing.T) {
	for name, spoil := range map[string]func(*Map){
		"another size":         func(m *Map) { m.Frames.PlainBytes++ },
		"an entry less":        func(m *Map) { m.Frames.Entries = m.Frames.Entries[6:] },
		"no frame size":        func(m *Map) { m.Frames.FrameBytes = 0 },
		"frames within blocks": func(m *Map) { m.Frames.FrameBytes-- },
		"a frame that grew":    func(m *Map) { m.Frames.Entries[30]++ },
		"plain copies":         func(m *Map) { m.K, m.M, m.Frames = 1, 2, nil },
	} {
		m := compressedSample()
		spoil(m)
		if _, err := Decode(m.Step().Data); err == nil {
			t.Errorf("a record with %s is accepted", name)
		}
	}
}

// A read must not fail for a lost shard that it does not need.
func TestAFrameThatSpansShardsIsARunOfItsOwn(t *testing.T) {
	m := compressedSample()
	var ends []uint64
	var parts []Part
	for from, to := range m.Runs(blockBytes+1, size) {
		ends, parts = append(ends, to), append(parts, m.Parts(from, to)...)
	}
	want := []Part{{0, 1000, 3000}, {0, 4000, 96}, {1, 0, 404}, {1, 404, 3100}}
	if !slices.Equal(ends, []uint64{3 * blockBytes, 4 * blockBytes, size}) || !slices.Equal(parts, want) {
		t.Errorf("the runs end at %v, and need %v", ends, parts)
	}
}
