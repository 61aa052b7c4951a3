package encryption

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/capstan-fs/capstan/internal/base/blockdev"
	"github.com/capstan-fs/capstan/internal/base/secret"
	"github.com/capstan-fs/capstan/internal/shell/conf"
)

// A daemon's admin commands. All but the last answer with a Report.
const (
	CommandReport  = "encryption"       // may use an earlier result of the secret's command
	CommandCheck   = "encryption-check" // asks the source now
	CommandRotate  = "encryption-rotate"
	CommandConvert = "encryption-convert" // of an OSD
)

// commandAge is how long a result of the secret's command serves reports. Health asks every minute,
// and a key service may count or audit each call.
const commandAge = time.Hour

// Report is what one daemon knows about encryption.
type Report struct {
	Host      string        `json:"host"`
	HasSource bool          `json:"has_source"`
	Secrets   []string      `json:"secrets,omitempty"` // the fingerprints of those in the source
	Problem   string        `json:"problem,omitempty"` // why the source cannot be read
	Stray     string        `json:"stray,omitempty"`   // why its first line is no secret; only in a fresh report
	Exposed   string        `json:"exposed,omitempty"` // the secret's file, if it lies on a disk that it protects
	Places    []PlaceReport `json:"places"`
}

// PlaceReport describes one directory or disk.
type PlaceReport struct {
	Holds     string      `json:"holds"` // a daemon's name, or "keys" for the host's configuration
	Path      string      `json:"path"`
	Method    Method      `json:"method"`
	Secret    string      `json:"secret,omitempty"`  // the fingerprint of the one that seals its key
	Problem   string      `json:"problem,omitempty"` // why its key file would not open it
	Converted *Conversion `json:"converted,omitempty"`
}

// IsPlain reports whether the place is not encrypted.
func (p PlaceReport) IsPlain() bool { return p.Method == None }

// HasKeyFile reports whether Path is a directory with a sealed key.
func (p PlaceReport) HasKeyFile() bool { return p.Secret != "" && p.Method != LUKS }

// HoldsKeys marks the place of a host's configuration.
const HoldsKeys = "keys"

// Agent reports and rotates the places of one daemon: its store, and those of its host.
type Agent struct {
	source secret.Source
	conf   *conf.Config
	name   string
	store  string // the data directory; empty for an MDS, which stores nothing

	mu           sync.Mutex // guards the fields below
	device       string     // as the OSD's store uses it
	fingerprints []string   // of the last reading
	problem      error
	readAt       time.Time
}

// NewAgent returns the agent of a daemon without a store.
func NewAgent(c *conf.Config, source secret.Source) *Agent { return &Agent{source: source, conf: c} }

// Agent returns the agent of this store's daemon.
func (s *Store) Agent(c *conf.Config) *Agent {
	return &Agent{source: s.source, conf: c, name: s.data.Meta.Name, store: s.dir,
		fingerprints: s.secrets.Fingerprints(), readAt: time.Now()}
}

// SetDevice names the raw disk on which an OSD has found its store.
func (a *Agent) SetDevice(path string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.device = path
}

// HasSource reports whether the daemon is meant to encrypt.
func (a *Agent) HasSource() bool { return a.source != "" }

// Secrets asks the source now.
func (a *Agent) Secrets(ctx context.Context) (secret.List, error) {
	if !a.HasSource() {
		return secret.List{}, errors.New("it has no secret: restart its server with --secret-from")
	}
	secrets, err := a.source.Read(ctx)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.fingerprints, a.problem, a.readAt = secrets.Fingerprints(), err, time.Now()
	return secrets, err
}

// Fingerprints are those of the source. It reads a file now, and never waits for a command.
func (a *Agent) Fingerprints() ([]string, error) {
	if _, isFile := a.source.File(); isFile {
		secrets, err := a.Secrets(context.Background())
		return secrets.Fingerprints(), err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	age := time.Since(a.readAt)
	if a.HasSource() && (age > commandAge || a.problem != nil && age > time.Minute) {
		a.readAt = time.Now()
		go func() { _, _ = a.Secrets(context.Background()) }() // it keeps the result
	}
	return a.fingerprints, a.problem
}

// Report looks at the daemon's places. If fresh, it waits for the secret's command and tries the keys.
func (a *Agent) Report(ctx context.Context, fresh bool) (r Report, err error) {
	var secrets secret.List
	if fresh && a.HasSource() {
		secrets, _ = a.Secrets(ctx) // Fingerprints returns the error
	}
	r.HasSource = a.HasSource()
	if r.Secrets, err = a.Fingerprints(); err != nil {
		r.Problem = err.Error()
	}
	if r.Host, err = os.Hostname(); err != nil {
		return r, err
	}
	if r.Places, err = a.StorePlaces(); err != nil {
		return r, err
	}
	ofHost, err := a.hostPlaces()
	if err != nil {
		return r, err
	}
	r.Places = append(r.Places, ofHost...)
	if secrets.Fingerprints() != nil {
		tryKeys(r.Places, secrets)
		if err := secrets.CheckCurrent(); err != nil {
			r.Stray = err.Error()
		}
	}
	r.Exposed, err = a.exposedFile(r.Places)
	return r, err
}

func describe(holds string, p place) (r PlaceReport, err error) {
	r = PlaceReport{Holds: holds, Path: p.dir}
	if r.Method, err = methodOf(p.inner); err != nil {
		return r, err
	}
	var record keyRecord
	if HasKey(p.dir) {
		record, err = readKeyFile(p.keyPath())
	} else {
		err = p.checkKeyNotLost()
	}
	if err != nil {
		r.Problem = err.Error()
	}
	r.Secret = record.Secret
	r.Converted, err = readConversion(p.dir)
	return r, err
}

// tryKeys opens the key files, and notes those that fail.
func tryKeys(places []PlaceReport, secrets secret.List) {
	for i, p := range places {
		if !p.HasKeyFile() {
			continue
		}
		record, err := readKeyFile(place{dir: p.Path}.keyPath())
		if err == nil {
			_, err = record.open(secrets)
		}
		if err != nil {
			places[i].Problem = err.Error()
		}
	}
}

// StorePlaces reports the daemon's own directory and disk.
func (a *Agent) StorePlaces() ([]PlaceReport, error) {
	if a.store == "" {
		return nil, nil
	}
	a.mu.Lock()
	device := a.device
	a.mu.Unlock()
	dir, err := describe(a.name, storePlace(a.store))
	if err != nil || device == "" {
		return []PlaceReport{dir}, err
	}
	volume, err := readDeviceRecord(a.store)
	if err != nil {
		return nil, err
	}
	disk := PlaceReport{Holds: a.name, Path: volume.Path, Method: LUKS, Secret: dir.Secret}
	if !volume.Ready {
		disk = PlaceReport{Holds: a.name, Path: device}
		disk.Method, err = methodOf(device)
	}
	return []PlaceReport{dir, disk}, err
}

// hostPlaces reports the configuration, and the stores of monitors beside it. A monitor that was
// removed leaves its store, which holds the CA's key and has no daemon to speak for it.
func (a *Agent) hostPlaces() (places []PlaceReport, _ error) {
	if a.conf.Path == "" {
		return nil, nil
	}
	dir := filepath.Dir(a.conf.Path)
	if a.conf.HasKey() || HasKey(dir) {
		file, err := filepath.EvalSymlinks(a.conf.Path)
		if err != nil {
			return nil, err
		}
		keys, err := describe(HoldsKeys, place{dir, filepath.Dir(file)})
		if err != nil {
			return nil, err
		}
		places = append(places, keys)
	}
	monitors, err := fs.Glob(os.DirFS(dir), "mon.*/"+storeDir)
	for _, store := range monitors {
		name := filepath.Dir(store)
		p := storePlace(filepath.Join(dir, name))
		if p.dir == a.store {
			continue
		}
		monitor, err := describe(name, p)
		if err != nil {
			return nil, err
		}
		places = append(places, monitor)
	}
	return places, err
}

func (a *Agent) exposedFile(places []PlaceReport) (string, error) {
	file, isFile := a.source.File()
	if !isFile || !exists(file) {
		return "", nil
	}
	below, err := blockdev.StackOf(file)
	if err != nil || below.Encrypted {
		return "", nil // the report has the problem of a file that cannot be reached
	}
	for _, p := range places {
		stack, err := blockdev.StackOf(p.Path)
		if err != nil {
			return "", err
		}
		if p.Secret != "" && stack.SharesDisk(below) {
			return file, nil
		}
	}
	return "", nil
}

// Rotate seals the keys of all places with the source's first secret.
func (a *Agent) Rotate(ctx context.Context) (Report, error) {
	secrets, err := a.SealingSecrets(ctx)
	if err != nil {
		return Report{}, err
	}
	if err := secrets.CheckCurrent(); err != nil { // even if it seals some keys already
		return Report{}, err
	}
	before, err := a.Report(ctx, false)
	if err != nil {
		return Report{}, err
	}
	for _, p := range before.Places {
		if !p.HasKeyFile() {
			continue
		}
		if err := reseal(p.Path, secrets); err != nil {
			return Report{}, err
		}
	}
	return a.Report(ctx, false)
}
