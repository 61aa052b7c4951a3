package auth

import (
	"errors"
	"io/fs"
	"sync"

	"github.com/capstan-fs/capstan/internal/base/smallfile"
	"github.com/capstan-fs/capstan/internal/base/spare"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/internal/base/atomicfile"
	"github.com/capstan-fs/capstan/wire"
)

// keyMapFile keeps a monitor's newest key map. Raft applies its log only when there is a quorum,
// and a restarted monitor must refuse revoked keys before that. The log remains the authority, so
// errors are only logged.
type keyMapFile struct {
	path string
	log  zerolog.Logger

	mu    sync.Mutex
	epoch uint64
}

// load returns nil if there is no usable file.
func (f *keyMapFile) load() *wire.KeyMap {
	keys := &wire.KeyMap{}
	if err := spare.Mend(f.path, func(b []byte) error { return wire.Unmarshal(b, new(wire.KeyMap)) }); err != nil {
		f.log.Warn().Err(err).Str("file", f.path).Msg("cannot check the list of keys")
	}
	b, err := smallfile.Read(f.path, maxKeysMiB)
	if err == nil {
		err = wire.Unmarshal(b, keys)
	}
	if err == nil {
		f.epoch = keys.Epoch
		return keys
	}
	if !errors.Is(err, fs.ErrNotExist) {
		f.log.Warn().Err(err).Str("file", f.path).Msg("revoked keys are unknown until there is a quorum")
	}
	return nil
}

func (f *keyMapFile) save(keys *wire.KeyMap) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if keys.Epoch <= f.epoch {
		return
	}
	b, err := wire.Append(nil, keys)
	if err == nil {
		err = atomicfile.Write(f.path, b, 0o600)
	}
	if err == nil {
		err = spare.Keep(f.path)
	}
	if err != nil {
		f.log.Warn().Err(err).Str("file", f.path).Msg("cannot save the list of keys")
		return
	}
	f.epoch = keys.Epoch
}
