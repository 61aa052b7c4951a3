package health

import (
	"encoding/json"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/shell/admin"
	"github.com/capstan-fs/capstan/internal/shell/adminc"
	"github.com/capstan-fs/capstan/osd"
	osdserver "github.com/capstan-fs/capstan/osd/server"
)

func TestCorruptFramesAreReportedForTheirOSD(t *testing.T) {
	empty := adminc.Maps{OSD: &clustermap.OSDMap{}, FS: &clustermap.FSMap{}}
	c := &adminc.Client{Maps: func() adminc.Maps { return empty }, Sockets: map[string]string{}}
	for name, corrupt := range map[string]uint64{"osd.0": 0, "osd.1": 3} {
		reg := admin.NewRegistry()
		for _, command := range []string{"slow", "status"} {
			reg.Register(command, func(json.RawMessage) (any, error) { return struct{}{}, nil })
		}
		reg.Register("store", func(json.RawMessage) (any, error) { return osdserver.StoreState{Host: "node7"}, nil })
		reg.Register("stats", func(json.RawMessage) (any, error) { return osd.Stats{CorruptFrames: corrupt}, nil })
		c.Sockets[name] = filepath.Join(t.TempDir(), "socket")
		server, err := admin.Serve(c.Sockets[name], reg)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(server.Close)
	}
	got := daemonHealth(t.Context(), c, nil).warnings
	got = slices.DeleteFunc(got, func(w Warning) bool { return w.Code != "FRAMES_CORRUPT" })
	if len(got) != 1 || !strings.Contains(got[0].What, "osd.1 on node7 has met corrupt compressed data 3 times") {
		t.Errorf("the warnings are %+v", got)
	}
}
