package mds

import (
	"errors"

	"github.com/capstan-fs/capstan/internal/base/auditlog"
	"github.com/capstan-fs/capstan/mds/internal/audit"
	"github.com/capstan-fs/capstan/mds/internal/update"
	"github.com/capstan-fs/capstan/mds/internal/watches"
)

// initChanges connects the components that follow the changes of clients.
func (r *Rank) initChanges() {
	r.watches = watches.New(r.requests, r.guard.Inside)
	r.caps.Watchers = r.watches
	r.stats.LinkEdited = r.watches.LinkEdited
	r.stats.RootEdited = r.watches.RootEdited

	log := audit.NewLog(&r.env, &r.log, r.store, r.cfg.MetaPool)
	r.audit = audit.NewRecorder(log, r.requests, &r.replicas.Ancestors)
	r.txns.Audited = r.audit.Covers
	r.recovery.ReplayAudit = r.audit.Replay
	if r.snaps.admin != nil {
		r.snaps.admin.BeforeDeleting = r.audit.BeforeDeleting
	}
}

func (r *Rank) noteChanges(e *update.Entry) {
	r.watches.Note(e)
	r.audit.Note(e)
}

func (r *Rank) runChanges() {
	r.watches.Run()
	if r.log.Writable() {
		r.audit.Run()
	}
}

// AuditStatus describes the rank's audit log.
func (r *Rank) AuditStatus() auditlog.Status { return r.audit.Status() }

// AuditBacklog returns the durable records that the log's objects may lack.
func (r *Rank) AuditBacklog() (auditlog.Backlog, error) {
	if !r.env.Active() {
		return auditlog.Backlog{}, errors.New("the rank is not active")
	}
	return r.audit.Unstored(), nil
}
