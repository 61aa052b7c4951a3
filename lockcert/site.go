package lockcert

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// site is the mounts of a run, each with its agent and its path to the run's own directory.
type site struct {
	hosts []*host
	bases []string
	made  bool // the directory exists
}

// open connects to the targets, makes a directory through the first, and makes sure that the others
// show the same one. The site must be closed even after an error.
func (s *site) open(ctx context.Context, cfg *Config) error {
	if len(cfg.Dirs) == 0 {
		return errors.New("no directory given")
	}
	targets := make([]target, len(cfg.Dirs))
	for i, arg := range cfg.Dirs {
		var err error
		if targets[i], err = parseTarget(arg); err != nil {
			return err
		}
		cfg.Dirs[i] = targets[i].name
	}
	for _, t := range targets { // one by one: each may ask for a password
		h, err := connect(ctx, cfg, t)
		if err != nil {
			return err
		}
		s.hosts = append(s.hosts, h)
		s.bases = append(s.bases, filepath.Join(t.dir, fmt.Sprintf("lockcert-%d-%d", os.Getpid(), cfg.Seed)))
		if _, err := h.ask(order{Action: isNoatime, Path: t.dir}); err != nil { // only to see that it exists
			return err
		}
	}
	if _, err := s.hosts[0].ask(order{Action: makeDir, Path: s.bases[0]}); err != nil {
		return err
	}
	s.made = true
	if _, err := s.hosts[0].ask(order{Action: adoptDir, Path: s.bases[0]}); err != nil {
		return err
	}
	token := rand.Text()
	if _, err := s.on(0, order{Action: writeFile, Path: "token", Data: token}); err != nil {
		return err
	}
	for i := range s.hosts {
		if err := s.join(i, token, cfg.Patience); err != nil {
			return err
		}
	}
	return nil
}

// on gives the agent of a mount an order whose path is relative to the run's directory.
func (s *site) on(mount int, o order) (answer, error) {
	o.Path = filepath.Join(s.bases[mount], o.Path)
	return s.hosts[mount].ask(o)
}

// join makes sure that a mount can work on the files of the first.
func (s *site) join(i int, token string, patience time.Duration) error {
	first, h := s.hosts[0], s.hosts[i]
	// A file system with weak coherence may need a moment to show a name.
	for end := time.Now().Add(patience); ; time.Sleep(100 * time.Millisecond) {
		late := time.Now().After(end)
		got, err := s.on(i, order{Action: readFile, Path: "token"})
		if err == nil && got.Data == token {
			break
		}
		if h.life.Err() != nil {
			return context.Cause(h.life)
		}
		if late {
			return errors.Join(fmt.Errorf("%s does not show what was made in %s: not one file system?", h.name, first.name), err)
		}
	}
	// Every agent cleans up, so that any of them may be lost.
	if _, err := s.on(i, order{Action: adoptDir}); err != nil || h.info.UID == first.info.UID {
		return err
	}
	// Checks change each other's files. Different uids can do that if the file system maps them to one.
	name := fmt.Sprint("token", i)
	_, err := s.on(i, order{Action: openForWriting, Path: "token"})
	if err == nil {
		_, err = s.on(i, order{Action: writeFile, Path: name})
	}
	if err == nil {
		_, err = s.on(0, order{Action: openForWriting, Path: name})
	}
	if err != nil {
		return fmt.Errorf("workers have uid %d on %s and uid %d on %s, and must be able to write each other's files: %w",
			first.info.UID, first.name, h.info.UID, h.name, err)
	}
	return nil
}

// close ends the agents. It returns an error if the run's directory may be left.
func (s *site) close() error {
	var errs []error
	for _, h := range slices.Backward(s.hosts) { // the first has made the directory, and has the last try
		errs = append(errs, h.close())
		h.fail(context.Canceled)
	}
	if s.made && !slices.Contains(errs, nil) {
		return fmt.Errorf("%s may be left in %s: %w", filepath.Base(s.bases[0]), s.hosts[0].name, errs[len(errs)-1])
	}
	return nil
}

// hosts returns those of the check's placement.
func (t *T) hosts() []*host { return t.pool.hosts[:len(t.mounts)] }

func (t *T) remote() bool { return slices.ContainsFunc(t.hosts(), (*host).remote) }

// rtt is the longest round trip to a remote host.
func (t *T) rtt() (longest time.Duration) {
	for _, h := range t.hosts() {
		if h.remote() {
			longest = max(longest, h.rtt)
		}
	}
	return longest
}

// seesPID reports whether the process id of another worker means anything to w.
func (w *W) seesPID(of *W) bool { return w.w.host.info.PIDSpace == of.w.host.info.PIDSpace }

// latestTime is the time of the wall clock that is furthest ahead, in seconds.
func (t *T) latestTime() (latest int64) {
	for _, h := range t.hosts() {
		ans, err := h.ask(order{Action: describe})
		orBroken(err)
		latest = max(latest, ans.Info.Unix)
	}
	return latest
}
