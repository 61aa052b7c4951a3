package health

import (
	"fmt"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/internal/base/units"
	"github.com/capstan-fs/capstan/mds"
)

func mirrorWarnings(mirrors []mds.Mirror) (warnings []Warning) {
	var behind, incomplete []string
	for _, m := range mirrors {
		if m.Behind {
			behind = append(behind, fmt.Sprintf("the mirror in %s is %s old", m.Path, units.Interval(time.Duration(m.LagSeconds)*time.Second)))
		}
		if m.Incomplete {
			incomplete = append(incomplete, fmt.Sprintf("the mirror in %s lacks some entries", m.Path))
		}
	}
	if len(behind) > 0 {
		warnings = append(warnings, warn("MIRROR_BEHIND", "mirrors", "", "%s", someMirrors(behind)))
	}
	if len(incomplete) > 0 {
		warnings = append(warnings, warn("MIRROR_INCOMPLETE", "mirrors", "", "%s", someMirrors(incomplete)))
	}
	return warnings
}

func someMirrors(texts []string) string {
	if more := len(texts) - shownFailures; more > 0 {
		texts = append(texts[:shownFailures], fmt.Sprintf("the same holds for %d more", more))
	}
	return strings.Join(texts, "; ")
}
