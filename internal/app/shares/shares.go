// Package shares checks what the file system offers to others: volumes and S3 buckets. It also
// reads the records of scheduled purges. No daemon knows
// of them, so `capstan health`, the dashboard and the leading monitor each look as a client, briefly.
package shares

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/internal/app/purgelog"
	"github.com/capstan-fs/capstan/internal/app/s3/registry"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/app/volume"
	"github.com/capstan-fs/capstan/internal/base/ownrecords"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/wire"
)

const (
	maxChecked = 500 // of each: adopted volumes and clones, buckets, uploads
	patience   = 10 * time.Second
)

var errNoSession = errors.New("no session")

// Kind is that of a Share.
type Kind string

// The kinds.
const (
	Adopted   Kind = "adopted volume"
	Clone     Kind = "clone"
	Bucket    Kind = "bucket"
	Purge     Kind = "purge"
	Migration Kind = "migration"
	Records   Kind = "records"
)

// Share is something that can have a problem.
type Share struct {
	Kind    Kind   `json:"kind"`
	Name    string `json:"name"`
	Path    string `json:"path"`
	Problem string `json:"problem,omitempty"`
}

// Survey is the result of one look.
type Survey struct {
	Volumes int                   `json:"volumes"` // with the adopted ones that were checked
	Removed int                   `json:"removed"` // volumes whose files are still there
	Buckets int                   `json:"buckets"`
	Uploads registry.UploadCounts `json:"uploads"`
	Shares  []Share               `json:"shares"`
	Partial bool                  `json:"partial"` // there were too many to check all
}

// Take changes nothing. It needs a key that reaches the root.
func Take(ctx context.Context, e *connect.Env) (*Survey, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, patience, fmt.Errorf("no answer within %v", patience))
	defer cancel()
	session, err := vfs.Connect(ctx, e, "health check", "")
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return nil, fmt.Errorf("%w: %w", errNoSession, err)
	}
	if err != nil {
		return nil, err
	}
	s, done := &Survey{}, make(chan error, 1)
	go func() { done <- s.fill(ctx, session, time.Now(), maxChecked) }()
	select {
	case err = <-done:
	case <-ctx.Done(): // Close ends the calls
		err = context.Cause(ctx)
	}
	closing, cancelClose := context.WithTimeout(context.WithoutCancel(ctx), 2*time.Second)
	defer cancelClose()
	if closeErr := session.Close(closing); err != nil || closeErr != nil {
		return nil, errors.Join(err, closeErr)
	}
	return s, nil
}

func (s *Survey) fill(ctx context.Context, session *vfs.Session, now time.Time, limit int) error {
	volumes, err := volume.TakeSurvey(ctx, session.Client, limit)
	if err != nil {
		return err
	}
	s.Volumes, s.Removed, s.Partial = volumes.Own+len(volumes.Adopted), volumes.Removed, volumes.Partial
	for _, v := range volumes.Adopted {
		s.Shares = append(s.Shares, Share{Adopted, v.Name, v.Path, v.Problem})
	}
	for _, name := range volumes.Interrupted {
		s.Shares = append(s.Shares, Share{Clone, name, volume.ClonePath(name), "it was interrupted, and still takes space"})
	}
	if err := s.addRecords(session, volumes.Untrusted); err != nil {
		return err
	}
	purges, err := purgelog.List(session)
	if err != nil {
		return err
	}
	for _, r := range purges {
		kind, verb := Purge, "purge"
		name, isMigration := strings.CutPrefix(r.Name, purgelog.MigrationPrefix)
		if isMigration {
			kind, verb = Migration, "migrate"
		}
		problem := r.Problem(now)
		if problem != "" && r.Host != "" {
			problem += fmt.Sprintf(" (see `journalctl -u %s` on %s)", printable.Word("capstan-"+verb+"@"+name), r.Host)
		}
		s.Shares = append(s.Shares, Share{kind, name, r.Path, problem})
	}
	err = s.addS3(session, now, limit)
	if errors.Is(err, registry.ErrUntrusted) {
		s.Shares = append(s.Shares, Share{Bucket, "*", "/" + registry.Dir, err.Error()})
		return nil
	}
	return err
}

// addRecords adds the directories of Capstan's own records that are refused. addS3 reports that of S3.
func (s *Survey) addRecords(session *vfs.Session, ofVolumes error) error {
	if ofVolumes != nil {
		s.Shares = append(s.Shares, Share{Records, ownrecords.Volumes, "/" + ownrecords.Volumes, ofVolumes.Error()})
	}
	return session.Do("check records", func(c *vfs.Call) error {
		for _, name := range ownrecords.Trees() {
			switch _, err := c.RecordsDir(name, false); {
			case err == nil, errors.Is(err, syscall.ENOENT):
			case !errors.Is(err, ownrecords.ErrUntrusted):
				return err
			case name != ownrecords.S3:
				s.Shares = append(s.Shares, Share{Records, name, "/" + name, err.Error()})
			}
		}
		return nil
	})
}

func (s *Survey) addS3(session *vfs.Session, now time.Time, limit int) error {
	r, err := registry.Open(session)
	if err != nil {
		return err
	}
	names, err := r.BucketNames()
	if err != nil {
		return err
	}
	s.Buckets = len(names)
	for _, name := range names[:min(len(names), limit)] {
		b, err := r.Bucket(name)
		share := Share{Kind: Bucket, Name: name, Path: b.Path}
		switch {
		case errors.Is(err, registry.ErrNotFound):
			continue
		case err != nil: // a gateway could not read it either
			share.Problem = err.Error()
		default:
			if share.Problem, err = r.Problem(b); err != nil {
				return err
			}
		}
		s.Shares = append(s.Shares, share)
	}
	s.Uploads, err = r.CountUploads(now, limit)
	s.Partial = s.Partial || len(names) > limit || s.Uploads.Partial
	return err
}

// Warnings are those of `capstan health`.
func (s *Survey) Warnings() []health.Warning {
	texts := map[Kind][]string{}
	for _, x := range s.Shares {
		if x.Problem != "" {
			texts[x.Kind] = append(texts[x.Kind], fmt.Sprintf("%s %s: %s", x.Kind, x.Name, x.Problem))
		}
	}
	return health.ShareProblems{Volumes: texts[Adopted], Clones: texts[Clone], Buckets: texts[Bucket],
		Purges: texts[Purge], Migrations: texts[Migration], Records: texts[Records], OverdueUploads: s.Uploads.Overdue}.Warnings()
}

// AddTo adds the warnings to a report, and says if some shares were not checked.
func (s *Survey) AddTo(h *health.Report) {
	note := ""
	if s.Partial {
		note = fmt.Sprintf("at most %d each of the adopted volumes, buckets and uploads were checked", maxChecked)
	}
	h.Add(s.Warnings(), note)
}

// Check takes a survey for a report, unless that has shown graver problems.
func Check(ctx context.Context, e *connect.Env, h *health.Report) {
	if key := auth.IdentityOf(e.Net); key != nil && key.Role == wire.RoleClient {
		return
	}
	if h.DelaysClients() {
		h.Add(nil, "volumes and buckets were not checked, because a client might have to wait")
		return
	}
	s, err := Take(ctx, e)
	if errors.Is(err, errNoSession) {
		h.Add([]health.Warning{health.NoSession(patience)}, "")
	}
	if err != nil {
		h.Add(nil, "volumes and buckets were not checked: "+err.Error())
		return
	}
	s.AddTo(h)
}
