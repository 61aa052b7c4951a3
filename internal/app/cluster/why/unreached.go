package why

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/base/fullpath"
)

// whyPath explains a path whose inode could not be found, because its mount does not answer, or because it lies in
// a home that a squashed root may not search. It reports whether that was the cause.
func (s *snapshot) whyPath(out *Chains, name string, cause error) bool {
	path, err := fullpath.Of(name)
	if err != nil {
		return false
	}
	on, err := localmount.Containing(path)
	i := slices.IndexFunc(s.mounts, func(m *mountState) bool { return err == nil && m.Point == on.Point })
	if i < 0 {
		return false
	}
	m := s.mounts[i]
	if m.err != nil {
		out.Chains = append(out.Chains, s.silentMount(m))
		return true
	}
	if !errors.Is(cause, fs.ErrPermission) {
		return false
	}
	for i := range m.Waits {
		if w := &m.Waits[i]; w.Path != "" && filepath.Join(m.Point, w.Path) == path {
			out.Chains = append(out.Chains, s.process(int(w.PID), s.mountWait(m, w)))
		}
	}
	s.notes = append(s.notes, "you may not look that path up, so only the calls that wait under that name on this host were checked")
	return true
}
