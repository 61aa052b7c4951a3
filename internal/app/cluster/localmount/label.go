package localmount

import (
	"encoding/json"
	"os"
	"strings"

	"github.com/capstan-fs/capstan/internal/app/cluster/proc"
)

// mountLabel lies beside a mount's control socket. It lets tools pass over the mounts of other
// clusters without asking them, so that one which hangs delays nobody else.
type mountLabel struct {
	Cluster string `json:"cluster"`
	PID     int    `json:"pid"`
	Start   uint64 `json:"start"` // as in Process: device numbers are reused
}

func labelPath(dev string) string { return strings.TrimSuffix(ControlSocket(dev), ".sock") + ".json" }

// WriteLabel records that this process serves the mount dev of a cluster.
func WriteLabel(dev, cluster string) error {
	b, err := json.Marshal(mountLabel{cluster, os.Getpid(), proc.StartTime(os.Getpid())})
	if err != nil {
		return err
	}
	return os.WriteFile(labelPath(dev), b, 0o600)
}

// label returns the mount's label. A mount of version 0.1.0 or of another user has none.
func (m *Info) label() (l mountLabel, ok bool) {
	b, err := os.ReadFile(labelPath(m.Dev))
	if err != nil || json.Unmarshal(b, &l) != nil || !(proc.Process{PID: l.PID, Start: l.Start}).Alive() {
		return mountLabel{}, false
	}
	return l, true
}

// MayBelongTo reports whether this is a Capstan mount that is not labelled as another cluster's.
func (m *Info) MayBelongTo(cluster string) bool {
	if !m.isCapstan() {
		return false
	}
	l, ok := m.label()
	return !ok || l.Cluster == cluster
}
