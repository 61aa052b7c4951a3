package client

import (
	"errors"
	"slices"
	"time"
)

// maxLosses is how many of the latest losses a client lists.
const maxLosses = 4096

// Loss is something that a call had reported as done, and that the file system does not have.
type Loss struct {
	Time  time.Time `json:"time"`
	Path  string    `json:"path"`            // below the root of the mount, as last known
	What  string    `json:"what"`            // "data", "size and times", "locks", or an operation such as "rename"
	Bytes uint64    `json:"bytes,omitempty"` // of data
	Cause string    `json:"cause"`

	file *Inode // whose data is lost; it may have left the cache
}

// LossReport lists losses, oldest first.
type LossReport struct {
	Losses  []Loss `json:"losses"`
	Omitted uint64 `json:"omitted"` // older ones
}

const (
	lostData  = "data"
	lostAttrs = "size and times"
	lostLocks = "locks"
)

var errCrashed = errors.New("the previous mount process died")

// Losses returns what this client has lost since it started.
func (c *Client) Losses() LossReport {
	c.mu.Lock()
	defer c.mu.Unlock()
	return LossReport{append([]Loss{}, c.losses.Losses...), c.losses.Omitted}
}

func (r *LossReport) add(l Loss, cause error) {
	l.Time, l.Cause = time.Now(), cause.Error()
	if n := len(r.Losses) - 1; n >= 0 && l.file != nil && r.Losses[n].file == l.file && r.Losses[n].Cause == l.Cause {
		r.Losses[n].Time, r.Losses[n].Bytes = l.Time, r.Losses[n].Bytes+l.Bytes
		return
	}
	if r.Losses = append(r.Losses, l); len(r.Losses) > maxLosses {
		r.Losses[0] = Loss{}
		r.Losses, r.Omitted = r.Losses[1:], r.Omitted+1
	}
}

// takeUnreported returns the cause if in has lost data and no call has said so yet.
func (r *LossReport) takeUnreported(in *Inode) error {
	i := slices.IndexFunc(r.Losses, func(l Loss) bool { return l.file != nil && l.file.ino == in.ino && !l.file.errTold })
	if i < 0 {
		return nil
	}
	file := r.Losses[i].file
	file.errTold = true
	return file.errWhat
}

// nameLosses finds the paths of the losses that a crashed process has left, which kept no names.
func (c *Client) nameLosses() {
	c.mu.Lock()
	defer c.unlockFlush()
	listed := map[*Inode]bool{}
	for _, l := range slices.Clone(c.losses.Losses) {
		for in := l.file; in != nil && in != c.root; in = c.inodes[in.parent] {
			dir := c.inodes[in.parent]
			if dir == nil || listed[dir] {
				break
			}
			listed[dir] = true
			if err := c.nameEntries(dir); err != nil {
				c.log.Warn().Err(err).Stringer("dir", dir.ino).Msg("list a directory for the names of lost files")
			}
		}
	}
	for i := range c.losses.Losses {
		if l := &c.losses.Losses[i]; l.Cause == errCrashed.Error() {
			l.Path = c.pathHint(l.file)
		}
	}
}

// nameEntries gives the cached entries of dir their names. It drops the lock.
func (c *Client) nameEntries(dir *Inode) error {
	f := c.openFile(dir, false, false, false)
	defer c.unref(dir)
	for cookie := uint64(cookieDotDot); ; {
		c.unlockFlush()
		rows, end, err := c.rows(&Caller{Op: "name losses", Ino: dir.ino}, f, cookie)
		c.mu.Lock()
		for _, row := range rows {
			if in := c.inodes[row.Ino]; in != nil && in.name == "" && in.parent == dir.ino {
				in.name = row.Name
			}
			cookie = row.Cookie
		}
		if end || err != nil {
			return err
		}
	}
}
