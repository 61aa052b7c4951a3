package health

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/app/cluster/report"
)

// MonSpace answers a monitor's admin command "store".
type MonSpace struct {
	Dir   string `json:"dir"`
	Host  string `json:"host"`
	Total uint64 `json:"total"` // bytes of the directory's file system
	Free  uint64 `json:"free"`

	WriteSeconds float64 `json:"write_seconds"` // how long a write there takes at present

	Damage string `json:"damage,omitempty"` // the last that was found in its store
}

// MeasureMonSpace looks at the file system of a monitor's state directory.
func MeasureMonSpace(dir string, writeSeconds float64) (MonSpace, error) {
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil {
		return MonSpace{}, fmt.Errorf("statfs %s: %w", dir, err)
	}
	host, err := os.Hostname()
	return MonSpace{Dir: dir, Host: host, WriteSeconds: writeSeconds,
		Total: fs.Blocks * uint64(fs.Frsize), Free: fs.Bavail * uint64(fs.Frsize)}, err
}

// nearlyFull has an absolute limit too, because a monitor needs only a sliver of a large disk.
func (s MonSpace) nearlyFull() bool { return s.Free < min(s.Total/10, 1<<30) }

// monHungSeconds is the time for a write from which a leader makes way for another.
const monHungSeconds = 3

func (s MonSpace) warnings(name string) (all []Warning) {
	if s.WriteSeconds >= monHungSeconds {
		all = append(all, warn("DISK_HUNG", name, "", "the disk of %s on %s has not completed a write for %.0f s", s.Dir, s.Host, s.WriteSeconds))
	}
	if s.Damage != "" {
		all = append(all, warn("MON_DAMAGED", name, "", "%s on %s has recovered from damage to its store: %s", name, s.Host, s.Damage))
	}
	if s.nearlyFull() {
		all = append(all, warn("MON_DISK", name, "", "the file system of %s on %s has only %s of %s free",
			s.Dir, s.Host, report.Size(s.Free), report.Size(s.Total)))
	}
	return all
}
