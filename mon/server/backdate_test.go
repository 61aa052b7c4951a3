package server

import (
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
)

func TestABackdatedMapKeepsOnlyTheErasUpToItsEpoch(t *testing.T) {
	m := (&clustermap.OSDMap{}).Clone()
	for id := range uint64(3) {
		m = m.Next()
		m.SetMaker(clustermap.Leadership{ID: 1 + id})
	}
	decoded, err := clustermap.DecodeOSDMap(backdateOSDMap(m, 2).Encode())
	if err != nil {
		t.Fatal(err)
	}
	if len(decoded.Eras) != 2 || len(m.Eras) != 3 {
		t.Errorf("the backup has the eras %v, and the original %v", decoded.Eras, m.Eras)
	}
}
