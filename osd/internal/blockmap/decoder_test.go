package blockmap

import (
	"reflect"
	"testing"
)

func TestADecoderDecodesARepeatedRecordOnce(t *testing.T) {
	var d Decoder
	first, second := sample(), sample()
	second.Shards[0].CRC++
	var last *Map
	for i, want := range []*Map{first, first, second, first} {
		got, err := d.Decode(want.Step().Data)
		if err != nil || !reflect.DeepEqual(got, want) || (got == last) != (i == 1) {
			t.Fatalf("record %d: got %+v, %v; the same as before: %v", i, got, err, got == last)
		}
		last = got
	}
	if _, err := d.Decode(first.Step().Data[1:]); err == nil {
		t.Error("a damaged record is accepted")
	}
}
