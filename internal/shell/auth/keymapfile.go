package auth

import (
	"errors"
	"io/fs"
	"sync"

	"github.com/capstan-fs/capstan/internal/base/smallfile"
	"github.com/capstan-fs/capstan/internal/base/spare"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/internal/base/atomicfile"
	"github.com/capstan-fs/capstan/internal/shell/auth/keyring"
	"github.com/capstan-fs/capstan/wire"
)

const (
	changeSuffix = ".change"
	// fewIDs is the size of a key map that is simply written whole, and of the largest stored change.
	fewIDs = 512
)

// keyMapFile keeps a monitor's newest key map. Raft applies its log only when there is a quorum,
// and a restarted monitor must refuse revoked keys before that. The log remains the authority, so
// errors are only logged.
//
// A large map is not rewritten for each key. A second file has all changes since the first file, and
// counts only if it names the epoch of the first. Each is replaced atomically, so a crash leaves the
// map from before or after a save.
type keyMapFile struct {
	path string
	log  zerolog.Logger

	mu    sync.Mutex
	epoch uint64
	whole *keyring.Roster // what this process has last written to the first file
}

// load returns nil if there is no usable file.
func (f *keyMapFile) load() *keyring.Roster {
	whole := readKeyFile[wire.KeyMap](f.path, f.log)
	if whole == nil {
		return nil
	}
	keys := keyring.RosterOf(whole)
	if change := readKeyFile[wire.KeyMapChange](f.path+changeSuffix, f.log); change != nil {
		if next, err := keys.After(change); err == nil { // otherwise the first file is the newer one
			keys = next
		}
	}
	f.epoch = keys.Head().Epoch
	return keys
}

func readKeyFile[T any](path string, log zerolog.Logger) *T {
	if err := spare.Mend(path, func(b []byte) error { return wire.Unmarshal(b, new(T)) }); err != nil {
		log.Warn().Err(err).Str("file", path).Msg("cannot check the list of keys")
	}
	record := new(T)
	b, err := smallfile.Read(path, maxKeysMiB)
	if err == nil {
		err = wire.Unmarshal(b, record)
	}
	if err == nil {
		return record
	}
	if !errors.Is(err, fs.ErrNotExist) {
		log.Warn().Err(err).Str("file", path).Msg("revoked keys are unknown until there is a quorum")
	}
	return nil
}

func (f *keyMapFile) save(keys *keyring.Roster) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if keys.Head().Epoch <= f.epoch {
		return
	}
	if err := f.write(keys); err != nil {
		f.log.Warn().Err(err).Str("file", f.path).Msg("cannot save the list of keys")
		return
	}
	f.epoch = keys.Head().Epoch
}

func (f *keyMapFile) write(keys *keyring.Roster) error {
	if f.whole != nil && keys.Len() > fewIDs {
		if change := keys.ChangeSince(f.whole); change != nil && len(change.Next.Keys)+len(change.Revoked) <= fewIDs {
			return writeKeyFile(f.path+changeSuffix, change)
		}
	}
	f.whole = nil // a write that fails may have replaced the file
	if err := writeKeyFile(f.path, keys.Map()); err != nil {
		return err
	}
	f.whole = keys
	return nil
}

func writeKeyFile(path string, record any) error {
	b, err := wire.Append(nil, record)
	if err != nil {
		return err
	}
	if err := atomicfile.Write(path, b, 0o600); err != nil {
		return err
	}
	return spare.Keep(path)
}
