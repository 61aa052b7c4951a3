package proc

import (
	"fmt"
	"os"
	"strings"
)

// Mapping is a range of a process's addresses at which a file is mapped.
type Mapping struct {
	From, To uint64
	Dev      string // as major:minor
	Path     string
}

// SharedMappings is empty for a process that has ended or is hidden.
func SharedMappings(pid int) (all []Mapping) {
	maps, err := os.ReadFile(fmt.Sprintf("/proc/%d/maps", pid))
	if err != nil {
		return nil
	}
	for line := range strings.Lines(string(maps)) {
		var from, to, offset, major, minor, ino uint64
		var rights string
		_, err := fmt.Sscanf(line, "%x-%x %s %x %x:%x %d", &from, &to, &rights, &offset, &major, &minor, &ino)
		if err == nil && strings.HasSuffix(rights, "s") {
			_, path, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "/")
			all = append(all, Mapping{From: from, To: to, Dev: fmt.Sprintf("%d:%d", major, minor), Path: "/" + path})
		}
	}
	return all
}
