package treecopy

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// quota maps the xattrs of a directory's limits to their values.
type quota map[string]string

func (r *run) quotaOf(n *node) (quota, error) {
	q := quota{}
	for _, name := range []string{"ceph.quota.max_bytes", "ceph.quota.max_files"} {
		if r.skips(name) {
			continue
		}
		if value, found, err := n.GetXattr(name); err != nil {
			return nil, err
		} else if found && value != "0" {
			q[name] = value
		}
	}
	return q, nil
}

// findQuota returns the limits that d.dst must have, and those that it has. The root of the
// destination keeps its own, which may be those of a volume.
func (r *run) findQuota(d *dir) (want, have quota, err error) {
	if want, err = r.quotaOf(d.src); len(want) == 0 || d.fresh {
		return want, nil, inSource(err)
	}
	if have, err = r.quotaOf(d.dst); err != nil {
		return nil, nil, inDestination(err)
	}
	for name, value := range have {
		if d.parent == nil && want[name] != value {
			delete(want, name)
		}
	}
	return want, have, nil
}

// pendingQuota is set after the walk. A source can be over its quota, and can have hard links that
// cross a quota which was set after them.
type pendingQuota struct {
	Path   []byte
	Limits quota
}

func (q pendingQuota) size() int { return 2*len(q.Path) + 512 }

func (c *copier) noteQuota(d *dir) error {
	want, have, err := c.findQuota(d)
	if len(want) == 0 {
		return err
	}
	path := d.path("")
	if err := c.quotas.put(fmt.Sprintf("%x", sha256.Sum256([]byte(path))), pendingQuota{[]byte(path), want}); err != nil {
		return err
	}
	if len(have) > 0 {
		d.quota = &liftedQuota{above: d.quota, remove: func() {
			for name := range want {
				// A caller who may not lift it can still copy what fits.
				if err := d.dst.SetXattr(name, "0"); !errors.Is(err, unix.EPERM) {
					c.check(d, "", inDestination(err))
				}
			}
		}}
	}
	return nil
}

// liftedQuota is a quota that an earlier run has copied. It is lifted before the first entry is created
// below it, so a run that finds nothing new leaves it in force.
type liftedQuota struct {
	above  *liftedQuota
	once   sync.Once
	remove func()
}

func (q *liftedQuota) lift() {
	if q != nil {
		q.once.Do(func() { q.above.lift(); q.remove() })
	}
}

func (c *copier) setQuota(root *dir, q pendingQuota) {
	err := func() error {
		dst, err := root.openDestination(strings.FieldsFunc(string(q.Path), func(r rune) bool { return r == '/' }))
		if err != nil {
			return err
		}
		defer dst.Close()
		have, err := c.quotaOf(dst)
		if err != nil {
			return err
		}
		for name, value := range q.Limits {
			if have[name] != value {
				err = errors.Join(err, dst.SetXattr(name, value))
			}
		}
		if err == nil && c.syncer.needsFsync(dst) {
			err = dst.Fsync()
		}
		return err
	}()
	if err != nil {
		c.report(string(q.Path), inDestination(err))
	}
}
