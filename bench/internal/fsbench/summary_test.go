package fsbench

import (
	"maps"
	"testing"
)

func TestSummaryHasFiguresOnlyForCorrectRuns(t *testing.T) {
	got, err := Summarize(tempFile(t, `{"name":"mkdir","cpu_us":900,"rate":10,"p99_us":7}
{"name":"mkdir","cpu_us":100,"rate":30,"p99_us":9}
{"name":"mkdir","cpu_us":200,"rate":20,"p99_us":8}
{"name":"unlink","rate":5}
{"name":"unlink","rate":5,"error":"EIO"}
{"name":"append-2","rate":6,"violations":1}`))
	want := map[string]Summary{
		"mkdir":    {Rate: 20, CPUMicros: 200, P99Micros: 8, Spread: 3},
		"unlink":   {Fault: "error"},
		"append-2": {Fault: "incoherent"},
	}
	if err != nil || !maps.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
}
