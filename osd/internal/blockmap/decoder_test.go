package blockmap

import (
	"reflect"
	"testing"
)

func TestADecoderDecodesARepeatedRecordOnce(t *testing.T) {
	var d Decoder
	first, second := sample(), sample()
	second.Shards[0].CRC++
	for _, want := range []*Map{first, first, second, first} {
		got, err := d.Decode(want.Step().Data)
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("got %+v, %v; want %+v", got, err, want)
		}
		got.Tried, got.Shards = true, nil // which the next caller must not see
	}
	record := first.Step().Data
	if _, err := d.Decode(record[1:]); err == nil {
		t.Error("a damaged record is accepted")
	}
	allocations := testing.AllocsPerRun(10, func() {
		if _, err := d.Decode(record); err != nil {
			t.Fatal(err)
		}
	})
	if allocations > 1 {
		t.Errorf("a repeated record takes %v allocations", allocations)
	}
}
