package scratch

import (
	"fmt"
	"path"
	"slices"

	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
)

// exemptBindMount returns a refusal if an exempt path is a bind mount of a directory that the walk meets under another
// path, at which it is not exempt. The walk does not pass through this host's mounts.
func (s *sweep) exemptBindMount(mounts []localmount.Info) error {
	tree := components(s.exclude.paths.resolved)
	var holder localmount.Info
	for _, m := range mounts {
		if _, holds := cutNames(tree, components(m.Point)); holds && len(m.Point) >= len(holder.Point) {
			holder = m
		}
	}
	treeInMount := slices.Concat(components(holder.Root), tree[len(components(holder.Point)):])
	for _, m := range mounts {
		point, isBelow := cutNames(components(m.Point), tree)
		shown, showsTree := cutNames(components(m.Root), treeInMount)
		if m.Dev != holder.Dev || !isBelow || !showsTree || len(point) == 0 || len(shown) == 0 {
			continue
		}
		if rules := s.exclude.rules; rules.Covers(path.Join(point...), true) && !rules.Covers(path.Join(shown...), true) {
			return fmt.Errorf("the exempt %q is a bind mount of %q, whose files are not exempt: exclude that path too",
				m.Point, path.Join(s.exclude.paths.resolved, path.Join(shown...)))
		}
	}
	return nil
}
