package audit

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
	"unicode/utf8"

	"github.com/capstan-fs/capstan/internal/base/accounts"
	"github.com/capstan-fs/capstan/internal/base/auditlog"
	"github.com/capstan-fs/capstan/internal/base/printable"
)

// rowsAtOnce are aligned with each other.
const rowsAtOnce = 4096

// Report prints the records of a target.
type Report struct {
	Target Target
	Since  time.Time
	UID    *uint32 // nil: of all users
	JSON   bool
	Out    io.Writer
	Note   func(string)

	table *tabwriter.Writer
	users *accounts.Directory
	rows  int
}

// line is the JSON form of a record. A path that is not UTF-8 is repeated in base64.
type line struct {
	Time       time.Time `json:"time"`
	Action     string    `json:"action"`
	Detail     string    `json:"detail,omitempty"`
	Path       string    `json:"path"`
	PathBase64 []byte    `json:"path_base64,omitempty"`
	To         string    `json:"to,omitempty"`
	ToBase64   []byte    `json:"to_base64,omitempty"`
	Inode      uint64    `json:"inode"`
	Replaced   uint64    `json:"replaced_inode,omitempty"`
	UID        uint32    `json:"uid"`
	User       string    `json:"user"`
	PID        uint32    `json:"pid"`
	Host       string    `json:"host"`
	Job        string    `json:"job,omitempty"`
	Key        string    `json:"key,omitempty"`
}

// Print merges the logs of all ranks by time. It prints what it can read, and then fails if that was not all.
func (p *Report) Print(ctx context.Context, c *Cluster) error {
	p.table = tabwriter.NewWriter(p.Out, 0, 8, 2, ' ', 0)
	p.users = accounts.Users()
	var scanErr error
	if !p.Target.followRenames(p.Since, func(visit func(*auditlog.Record)) { scanErr = cmp.Or(scanErr, c.scan(ctx, visit)) }) {
		scanErr = fmt.Errorf("records from before the last %d renames of the path are left out: ask for its path of that time", maxFormerPaths)
	}
	var open []*reader
	all := c.readers(ctx, p.noteLoss)
	for _, r := range all {
		if p.advance(r) {
			open = append(open, r)
		}
	}
	for len(open) > 0 {
		oldest := slices.MinFunc(open, func(a, b *reader) int { return timeOf(&a.record).Compare(timeOf(&b.record)) })
		if err := p.print(&oldest.record); err != nil {
			return err
		}
		if !p.advance(oldest) {
			open = slices.DeleteFunc(open, func(r *reader) bool { return r == oldest })
		}
	}
	err := p.table.Flush()
	if !p.Target.audited {
		p.Note(printable.Escape(p.Target.Path) + " is not audited at present")
	}
	if p.rows == 0 {
		p.Note("no records")
	}
	for _, r := range all {
		err = errors.Join(err, r.err)
	}
	return cmp.Or(err, scanErr)
}

func (p *Report) noteLoss(l loss) {
	if l.before.IsZero() || !l.before.Before(p.Since) {
		p.Note(l.String())
	}
}

// advance moves a reader to its next record that is to be printed.
func (p *Report) advance(r *reader) bool {
	for r.next() {
		ofUser := p.UID == nil || *p.UID == r.record.UID
		if ofUser && !timeOf(&r.record).Before(p.Since) && p.Target.concerns(&r.record) {
			return true
		}
	}
	return false
}

func (p *Report) print(r *auditlog.Record) error {
	l := line{Time: timeOf(r), Action: r.Action, Detail: r.Detail, Inode: uint64(r.Ino), Replaced: uint64(r.Victim),
		Path: r.At.Path, PathBase64: unlessUTF8(r.At.Path), To: r.To.Path, ToBase64: unlessUTF8(r.To.Path),
		UID: r.UID, User: cmp.Or(p.users.Name(r.UID), fmt.Sprint(r.UID)), PID: r.PID, Host: r.Host, Job: r.Job, Key: r.Key}
	p.rows++
	if !p.JSON {
		return p.printRow(l)
	}
	text, err := json.Marshal(l)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(p.Out, "%s\n", printable.JSON(text))
	return err
}

func unlessUTF8(text string) []byte {
	if utf8.ValidString(text) {
		return nil
	}
	return []byte(text)
}

func (p *Report) printRow(l line) error {
	if p.rows == 1 {
		if _, err := fmt.Fprintln(p.table, "TIME\tUSER\tHOST\tJOB\tKEY\tACTION\tPATH"); err != nil {
			return err
		}
	}
	if l.Replaced != 0 {
		l.Detail = "over"
	}
	if l.To != "" {
		l.Path += " -> " + l.To
	}
	_, err := printable.Fprintf(p.table, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n", l.Time.Format(time.DateTime), l.User, l.Host,
		cmp.Or(l.Job, "-"), cmp.Or(l.Key, "-"), strings.TrimSpace(l.Action+" "+l.Detail), l.Path)
	if err == nil && p.rows%rowsAtOnce == 0 {
		return p.table.Flush()
	}
	return err
}
