package snapsync

import (
	"context"
	"slices"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/treecopy"
	"github.com/capstan-fs/capstan/internal/app/snapdiff"
)

const (
	// maxSurveyedPath keeps a deep tree from making a survey slow. Renames below it are copied.
	maxSurveyedPath = 4096
	// maxRenameBytes bounds the memory of a survey. Further renames are copied too.
	maxRenameBytes = 64 << 20
	renameBytes    = 256 // besides its paths
)

// Copier has the settings of package treecopy.
type Copier struct {
	Jobs       int
	SkipXattrs []string
	OnFailure  func(path string, err error)
	// OnGatewayLeftOut, unless nil, receives each .s3 that a restore does not bring back.
	OnGatewayLeftOut func(path string)
}

// Work counts what was done.
type Work struct {
	Changes int    `json:"changes"`
	Bytes   uint64 `json:"bytes"` // written

	OwnersNotKept uint64 `json:"owners_not_kept,omitempty"` // only root can set them
	LinksNotKept  uint64 `json:"links_not_kept,omitempty"`  // copied, because a quota lies between the names

	SettingsHidden bool `json:"settings_hidden,omitempty"` // see extras.ErrNotShown
}

func (w *Work) add(t treecopy.Totals) {
	w.Bytes += t.Bytes
	w.SettingsHidden = w.SettingsHidden || t.SettingsHidden
	w.OwnersNotKept += t.OwnersNotKept
	w.LinksNotKept += t.LinksNotKept
}

// newCopy makes a live directory equal to one in a snapshot. update may be nil.
func (c Copier) newCopy(source, live *node, livePath string, update *treecopy.Update) *treecopy.Copy {
	return &treecopy.Copy{Source: "the snapshot", Destination: livePath, SourceDir: source, DestinationDir: live,
		Jobs: c.Jobs, SkipXattrs: append(slices.Clip(c.SkipXattrs), "*."+notePrefix+"*"),
		Delete: true, Update: update, Records: treecopy.MirrorRecords, OnFailure: c.OnFailure}
}

// survey is what a diff tells before a copy.
type survey struct {
	changes int
	renames []treecopy.Rename
}

// surveyChanges also passes all changes to each, unless that is nil. It leaves out the changes of the kept
// records. After an error the result is partial.
func surveyChanges(ctx context.Context, from, to *node, kept treecopy.Records, each func([]snapdiff.Change) error) (s survey, _ error) {
	bytes := 0
	err := snapdiff.Paths(ctx, from.ProcPath(), to.ProcPath(), snapdiff.Options{MaxPath: maxSurveyedPath},
		func(batch []snapdiff.Change) error {
			batch = kept.Allowed(batch)
			s.changes += len(batch)
			for _, c := range batch {
				if c.Kind == snapdiff.Renamed && bytes < maxRenameBytes {
					s.renames = append(s.renames, treecopy.Rename{From: c.From, To: c.Path})
					bytes += renameBytes + len(c.From) + len(c.Path)
				}
			}
			if each == nil {
				return nil
			}
			return each(batch)
		})
	return s, err
}
