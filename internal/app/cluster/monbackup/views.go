package monbackup

import "github.com/capstan-fs/capstan/clustermap"

// An OSD of an older release gets maps without the features that it does not know. If it hung while such
// a feature was turned on, it is refused from then on, but it still saves those maps. It has not acted on
// them, and a restore from them would turn the feature off. They can be told by their lack of something
// that an earlier map has, and that cannot end.

// supersedes reports whether to restore from a copy of a map, rather than from the one known so far.
func supersedes[Map any](copied, known Map, isNewer bool, hides func(later, earlier Map) bool) bool {
	if isNewer {
		return !hides(copied, known)
	}
	return hides(known, copied)
}

func osdMapHides(later, earlier *clustermap.OSDMap) bool {
	for id, was := range earlier.Pools {
		is, exists := later.Pools[id]
		lacksCoding := was.Coding.Used() && !is.Coding.Used()
		lacksCompression := everCompressed(was) && !everCompressed(is)
		if exists && (lacksCoding || lacksCompression) {
			return true
		}
	}
	lacksLosses := len(earlier.Losses) > 0 && len(later.Losses) == 0
	lacksFenceFloor := earlier.FenceFloor != 0 && later.FenceFloor == 0
	return lacksLosses || lacksFenceFloor
}

func everCompressed(p clustermap.Pool) bool {
	return p.Coding.Compression != clustermap.NeverCompressed
}

func fsMapHides(later, earlier *clustermap.FSMap) bool { return earlier.Snapshots && !later.Snapshots }
