package why

import (
	"context"
	"fmt"
	"maps"
	"path"
	"regexp"
	"strings"

	"github.com/capstan-fs/capstan/internal/shell/adminc"
	"github.com/capstan-fs/capstan/mds"
)

// mention matches an inode or a data object in the texts that daemons and mounts of every release send.
// It also matches any other quoted name, so that nothing inside one passes for an inode.
var mention = regexp.MustCompile(`\bino 0x([0-9a-f]+)|"([0-9a-f]+)\.[0-9a-f]{8}"|"(?:[^"\\]|\\.)*"`)

// mentioned returns the inode number in a match of mention, or "".
func mentioned(match string) string {
	groups := mention.FindStringSubmatch(match)
	if digits := groups[1] + groups[2]; digits != "" {
		return "0x" + digits
	}
	return ""
}

func eachLink(links []*Link, visit func(*Link)) {
	for _, l := range links {
		visit(l)
		eachLink(l.On, visit)
	}
}

// nameFiles adds paths to the links, as far as the ranks and this host's mounts have them cached.
func (s *snapshot) nameFiles(ctx context.Context, links []*Link) {
	var inodes []string
	listed := map[string]bool{}
	eachLink(links, func(l *Link) {
		for _, match := range mention.FindAllString(l.What, -1) {
			if ino := mentioned(match); ino != "" && !listed[ino] && len(inodes) < mds.MaxPaths {
				listed[ino] = true
				inodes = append(inodes, ino)
			}
		}
	})
	if len(inodes) == 0 {
		return
	}
	paths := s.pathsInMounts()
	maps.Copy(paths, s.pathsInRanks(ctx, inodes))
	eachLink(links, func(l *Link) { l.What = withPaths(l.What, paths) })
}

func (s *snapshot) pathsInMounts() map[string]string {
	paths := map[string]string{}
	for _, m := range s.mounts {
		for _, w := range m.Waits {
			if path.IsAbs(w.Path) {
				paths[w.Ino] = path.Join(m.Point, w.Path)
			}
		}
	}
	return paths
}

func (s *snapshot) pathsInRanks(ctx context.Context, inodes []string) map[string]string {
	var names []string
	for _, r := range s.ranks {
		names = append(names, r.Daemon)
	}
	answers := make([]adminc.Answer[map[string]string], len(names))
	adminc.Each(names, func(i int, name string) {
		answers[i].Err = s.admin.Ask(ctx, name, "paths", &answers[i].Value, inodes...)
	})
	paths := map[string]string{}
	for _, a := range answers {
		if a.Err != nil && !adminc.LacksCommand(a.Err) {
			s.notes = append(s.notes, fmt.Sprintf("some paths may be missing: %v", a.Err))
		}
		for ino, found := range a.Value {
			if path.IsAbs(found) {
				paths[ino] = found
			}
		}
	}
	return paths
}

// withPaths adds the path to the first mention of each inode in a text.
func withPaths(text string, paths map[string]string) string {
	named := map[string]bool{}
	return mention.ReplaceAllStringFunc(text, func(match string) string {
		ino := mentioned(match)
		if paths[ino] == "" || named[ino] {
			return match
		}
		named[ino] = true
		if strings.HasPrefix(match, "ino") {
			return fmt.Sprintf("%s (%s)", paths[ino], match)
		}
		return match + " of " + paths[ino]
	})
}
