package localmount

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/internal/app/cluster/proc"
)

// mountLabel lies beside a mount's control socket. It lets tools pass over the mounts of other
// clusters without asking them, so that one which hangs delays nobody else.
type mountLabel struct {
	Cluster string `json:"cluster"`
	PID     int    `json:"pid"`
	Start   uint64 `json:"start"` // as in Process: device numbers are reused
	Conf    string `json:"conf,omitempty"`
}

func labelPath(dev string) string { return strings.TrimSuffix(ControlSocket(dev), ".sock") + ".json" }

// WriteLabel records that this process serves the mount dev of a cluster, with a configuration file.
func WriteLabel(dev, cluster, conf string) error {
	b, err := json.Marshal(mountLabel{cluster, os.Getpid(), proc.StartTime(os.Getpid()), conf})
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
	if !m.IsCapstan() {
		return false
	}
	l, ok := m.label()
	return !ok || l.Cluster == cluster
}

// Configuration returns the file with which this user has mounted, or "" if that is not known.
func (m *Info) Configuration() string {
	l, _ := m.label() // without a label it is empty
	return l.Conf
}

// LabelledPID returns the process that serves a mount of this user, or 0 if that is not known.
func (m *Info) LabelledPID() int {
	l, _ := m.label() // without a label it is 0
	return l.PID
}

// ConfigurationFor returns the Configuration of the mount in which a process waits. Otherwise it prefers a mount
// whose file the process has mapped, since no mount sees a wait for a lock in there.
func ConfigurationFor(pid int) (conf string) {
	all, err := List()
	if err != nil {
		return ""
	}
	for _, m := range all {
		own := m.Configuration()
		if own != "" && pid > 0 && m.keepsWaiting(pid) {
			return own
		}
		conf = cmp.Or(conf, own)
	}
	for _, m := range all {
		if own := m.Configuration(); own != "" && m.isSharedWith(pid) {
			return own
		}
	}
	return conf
}

// isSharedWith reports whether a process has a shared mapping of one of the mount's files.
func (m *Info) isSharedWith(pid int) bool {
	return slices.ContainsFunc(proc.SharedMappings(pid), func(x proc.Mapping) bool { return x.Dev == m.Dev })
}

// keepsWaiting is also true for a mount that does not answer.
func (m *Info) keepsWaiting(pid int) bool {
	var report struct{ Waits []struct{ PID int } }
	if Ask(context.Background(), ControlSocket(m.Dev), "waits", &report) != nil {
		return true
	}
	return slices.ContainsFunc(report.Waits, func(w struct{ PID int }) bool {
		_, err := os.Stat(fmt.Sprintf("/proc/%d/task/%d", pid, w.PID))
		return err == nil
	})
}
