package treecopy

import (
	"cmp"
	"errors"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/app/snapdiff"
)

// planner is the walk of a dry run.
type planner struct {
	verifier
	kept keptFiles
}

func (p *planner) planTree() error {
	root, err := p.openTop()
	if err != nil {
		return err
	}
	defer root.src.Close()
	if root.single == "" {
		p.check(root, "", p.planDir(root))
	}
	walk(p.run, p, root)
	return errors.Join(p.ctx.Err(), p.hardLinks.firsts.close(), p.kept.sources.close())
}

func (p *planner) would(kind snapdiff.Kind, d *dir, name string, isDir bool) {
	p.reporting.Lock()
	defer p.reporting.Unlock()
	p.DryRun(snapdiff.Change{Kind: kind, Path: cmp.Or(d.path(name), "."), Dir: isDir})
}

func (p *planner) planDir(d *dir) error {
	p.dirs.Add(1)
	if d.dst == nil {
		p.would(snapdiff.Added, d, "", true)
		return nil
	}
	differs, err := p.compareDir(d)
	if err == nil && differs != "" {
		p.would(snapdiff.Modified, d, "", true)
	}
	if p.Delete {
		err = errors.Join(err, d.listSurplus())
	}
	return err
}

func (p *planner) visit(_ *job, d *dir, e entry) (*dir, error) {
	if e.Kind == surplusKind {
		if lacks, err := d.lacks(e.Name); !lacks {
			return nil, err
		}
		return p.planRemoval(d, e.Name)
	}
	src, srcErr := d.src.Open(e.Name, unix.O_PATH)
	old, dstErr := d.existing(d.target(e.Name))
	err := errors.Join(inSource(srcErr), inDestination(dstErr))
	isExcluded := err == nil && p.excludes(d, e.Name, src.Kind() == unix.S_IFDIR)
	if err == nil && !isExcluded {
		err = inDestination(p.checkMount(d, e.Name, src, old))
	}
	switch {
	case err != nil || isExcluded:
	case src.Kind() == unix.S_IFDIR:
		return p.planSubdir(d, e.Name, src, old)
	case old == nil || old.Kind() != unix.S_IFDIR:
		err = p.planFile(d, d.target(e.Name), src, old)
	case !p.Delete || d.single != "":
		err = errIsDirectory
	default:
		defer src.Close()
		old.Close()
		err = p.planFile(d, e.Name, src, nil)
		sub, removalErr := p.planRemoval(d, e.Name)
		return sub, errors.Join(err, removalErr)
	}
	src.Close()
	old.Close()
	return nil, err
}

// planSubdir closes src and old, or its result does.
func (p *planner) planSubdir(d *dir, name string, src, old *node) (*dir, error) {
	if old != nil && old.Kind() != unix.S_IFDIR {
		p.would(snapdiff.Removed, d, name, false)
		old.Close()
		old = nil
	}
	sub, err := p.child(d, name)
	if err == nil && p.roots.dstID.is(src) {
		err = errOverlap
	}
	if err = cmp.Or(err, inSource(src.MakeReadable())); err != nil {
		src.Close()
		old.Close()
		return nil, err
	}
	sub.src, sub.dst = src, old
	return sub, p.planDir(sub)
}

func (p *planner) planRemoval(d *dir, name string) (*dir, error) {
	old, sub, err := p.openSurplus(d, name)
	if old != nil && sub == nil {
		old.Close()
		p.removed.Add(1)
		p.would(snapdiff.Removed, d, name, false)
	}
	return sub, err
}

func (p *planner) leave(d *dir) error {
	if d.src == nil && !d.stays.Load() {
		p.removed.Add(1)
		p.would(snapdiff.Removed, d, "", true)
	}
	return nil
}

func (p *planner) planFile(d *dir, name string, src, old *node) error {
	kind := snapdiff.Modified
	if old == nil {
		kind = snapdiff.Added
	}
	first := func() (*inodeID, error) {
		content, attributes, err := p.compareShallowly(d, src, old)
		keeps := err == nil && content == "" && (attributes == "" || old.Nlink == 1)
		if keeps {
			keeps, err = p.kept.claim(old, src)
		}
		switch {
		case err != nil:
			return nil, err
		case keeps:
			p.unchanged.Add(1)
			if attributes != "" {
				p.would(kind, d, name, false)
			}
			return new(old.ID()), nil
		}
		p.files.Add(1)
		if src.Kind() == unix.S_IFREG {
			p.bytes.Add(uint64(min(src.Size, src.Blocks*512)))
		}
		p.would(kind, d, name, false)
		return &inodeID{}, nil
	}
	return p.hardLinks.handle(d, name, src, first, func(first firstName) error {
		if old != nil && old.ID() == first.Copy {
			p.unchanged.Add(1)
		} else {
			p.links.Add(1)
			p.would(kind, d, name, false)
		}
		return nil
	})
}

// compareShallowly names a difference in the content, or else one in the attributes.
func (p *planner) compareShallowly(d *dir, src, old *node) (content, attributes string, err error) {
	if old == nil {
		return "existence", "", nil
	}
	layout, err := p.fileLayout(d, src)
	if err == nil {
		content, err = compareQuickly(src, old, layout)
	}
	if err == nil && content == "" {
		attributes, err = p.compareInodes(src, old)
	}
	return content, attributes, err
}
