package exclude

import (
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
)

// An exclusion that begins with a slash is a path, and a path must lead somewhere. That is the one guard against
// a misspelt name, another host's mountpoint and a directory that was renamed. No command can tell these from a
// path that is only out of date, so none tries.

// Entry is what a path leads to, without following a symbolic link. The zero value stands for nothing.
type Entry struct {
	Exists, IsDir bool
	Link          string // the target of a symbolic link
}

// Paths checks the exclusions of a command before it deletes anything.
type Paths struct {
	// Find looks up a clean path without wildcards, from each base that the command tries.
	Find func(path string) (Entry, error)
	// Bases completes "counted from".
	Bases string
}

// Void is the error for exclusions that would not protect what they name.
type Void struct {
	first string
	more  int
}

func (v *Void) Error() string {
	if v.more == 0 {
		return v.first
	}
	return fmt.Sprintf("%s (%d more exclusions have such a fault)", v.first, v.more)
}

// Check takes the readings of each exclusion, of which one must hold. It returns a *Void, or an error of Find.
func (p Paths) Check(exclusions [][]string) error {
	named := map[string]bool{}
	for _, reading := range slices.Concat(exclusions...) {
		named[path.Clean(Bare(reading))] = true
	}
	var void *Void
	for _, readings := range exclusions {
		fault, err := p.faultOfAll(readings, named)
		switch {
		case err != nil:
			return err
		case fault == "":
		case void == nil:
			void = &Void{first: fault}
		default:
			void.more++
		}
	}
	if void == nil {
		return nil
	}
	return void
}

func (p Paths) faultOfAll(readings []string, named map[string]bool) (fault string, err error) {
	for _, reading := range readings {
		if reading = Bare(reading); !path.IsAbs(reading) {
			continue
		}
		if fault, err = p.fault(reading, named); fault == "" || err != nil {
			return "", err
		}
	}
	return fault, nil
}

func (p Paths) fault(pattern string, named map[string]bool) (string, error) {
	names := strings.Split(strings.Trim(pattern, "/"), "/")
	literal := names
	if i := slices.IndexFunc(names, func(name string) bool { return strings.ContainsAny(name, `*?[{\`) }); i >= 0 {
		literal = names[:i]
	}
	if len(literal) == 0 {
		return "", nil
	}
	fixed := "/" + path.Join(literal...)
	e, err := p.Find(fixed)
	if err != nil {
		return "", fmt.Errorf("look for the exclusion %q: %w", pattern, err)
	}
	needsDir := len(literal) < len(names) || strings.HasSuffix(pattern, "/")
	switch {
	case e.Link != "" && !isTargetNamed(fixed, e.Link, named):
		return fmt.Sprintf("the exclusion %q names a symbolic link, and would not keep what that leads to: exclude %q too",
			pattern, targetOf(fixed, e.Link)), nil
	case e.Link != "", e.IsDir, e.Exists && !needsDir:
		return "", nil
	case len(names) == 1: // as /lost+found, it is a name at the top, which may come and go
		return "", nil
	case isLocalFile(pattern):
		return fmt.Sprintf("the exclusion %q is a file of this host, and matches nothing: to read patterns from it, "+
			"write --exclude-from", pattern), nil
	}
	return fmt.Sprintf("the exclusion %q matches nothing, because there is no %q, counted from %s and without "+
		"following links: correct the path, or remove the exclusion", pattern, fixed, p.Bases), nil
}

func targetOf(link, target string) string {
	if path.IsAbs(target) {
		return path.Clean(target)
	}
	return path.Join(path.Dir(link), target)
}

// isTargetNamed reports whether an exclusion names the target of a link, or a directory above that.
func isTargetNamed(link, target string, named map[string]bool) bool {
	for above := targetOf(link, target); above != "/"; above = path.Dir(above) {
		if named[above] {
			return true
		}
	}
	return false
}

func isLocalFile(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.Mode().IsRegular()
}
