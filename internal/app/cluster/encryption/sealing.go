package encryption

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/secret"
	"github.com/capstan-fs/capstan/internal/base/spare"
)

// checkText refuses to seal with stray text. It accepts any line that seals the key file of one of
// dirs already, so that a server which version 0.4.0 set up with a phrase still gets disks and backups.
func checkText(secrets secret.List, dirs ...string) error {
	stray := secrets.CheckCurrent()
	if stray == nil || slices.ContainsFunc(dirs, func(dir string) bool { return dir != "" && isSealedWith(dir, secrets) }) {
		return nil
	}
	return stray
}

func isSealedWith(dir string, secrets secret.List) bool {
	record, err := readKeyFile(place{dir: dir}.keyPath())
	return err == nil && record.Secret == secrets.Current()
}

// checkSealing precedes a new key file. It checks the text, and reads the source a second time.
func checkSealing(ctx context.Context, source secret.Source, secrets secret.List, dirs ...string) error {
	if err := checkText(secrets, dirs...); err != nil {
		return err
	}
	return source.Confirm(ctx, secrets)
}

// SealingSecrets is Secrets for a step that cannot be undone. Two readings in a row must agree. The
// agent's last one counts, because a tool does not wait for two runs of a slow command.
func (a *Agent) SealingSecrets(ctx context.Context) (secret.List, error) {
	a.mu.Lock()
	last := a.fingerprints
	a.mu.Unlock()
	secrets, err := a.Secrets(ctx)
	if err != nil {
		return secrets, err
	}
	if err := checkText(secrets, a.store, hostDirOf(a.conf)); err != nil {
		return secrets, err
	}
	if slices.Equal(last, secrets.Fingerprints()) {
		return secrets, nil
	}
	return secrets, a.source.Confirm(ctx, secrets)
}

// eachDraft visits the key files that were written and not renamed, as after a crash, and the spare.
func eachDraft(dir string, visit func(path string) error) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		name := entry.Name()
		if !entry.Type().IsRegular() || !strings.HasPrefix(name, KeyFile+".") || !strings.HasSuffix(name, ".new") {
			continue
		}
		if err := visit(filepath.Join(dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// shredOldDrafts destroys the drafts that a former secret opens. Any other may be one that another
// daemon is writing. The unlink comes first, so that zeros can never be renamed to the key file.
func shredOldDrafts(dir string, secrets secret.List) error {
	return eachDraft(dir, func(path string) error {
		if filepath.Base(path) == spare.PathOf(KeyFile) { // it follows the key file
			return nil
		}
		if draft, err := readKeyFile(path); err == nil && draft.Secret != secrets.Current() {
			return replace(path, func() error { return os.Remove(path) })
		}
		return nil
	})
}
