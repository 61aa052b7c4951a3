package health

import (
	"fmt"
	"strings"

	"github.com/capstan-fs/capstan/mds"
)

func scheduleWarning(failing mds.Schedules) Warning {
	var named []string
	for _, s := range failing.List[:min(len(failing.List), shownFailures)] {
		named = append(named, fmt.Sprintf("the scheduled snapshots of %s are not taken: %s", s.Name(), s.Error))
	}
	if more := len(failing.List) + failing.Left - len(named); more > 0 {
		named = append(named, fmt.Sprintf("%d more schedules fail", more))
	}
	return warn("SCHEDULE_FAILING", "schedules", "", "%s", strings.Join(named, "; "))
}
