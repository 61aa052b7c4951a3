package encryption

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/app/cluster/datadir"
	"github.com/capstan-fs/capstan/internal/base/blockdev"
	"github.com/capstan-fs/capstan/internal/base/fscrypt"
	"github.com/capstan-fs/capstan/internal/base/luks"
	"github.com/capstan-fs/capstan/internal/base/secret"
	"github.com/capstan-fs/capstan/internal/base/spare"
	"github.com/capstan-fs/capstan/internal/base/syncwrite"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/wire"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, want an error with %q", err, text)
	}
}

func run(t *testing.T, program string, args ...string) string {
	t.Helper()
	if _, err := exec.LookPath(program); err != nil || os.Geteuid() != 0 || !exists("/dev/loop-control") {
		t.Skipf("needs root, loop devices and %s", program)
	}
	out, err := exec.Command(program, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %q: %v\n%s", program, args, err, out)
	}
	return strings.TrimSpace(string(out))
}

// scene is a monitor's directory on an ext4 file system of its own.
type scene struct {
	t      *testing.T
	root   string
	data   *datadir.Dir
	source secret.Source
}

func newScene(t *testing.T) *scene {
	image, root := filepath.Join(t.TempDir(), "image"), t.TempDir()
	run(t, "mkfs.ext4", "-q", "-m0", "-b4096", "-Oencrypt", image, "32M")
	run(t, "mount", "-oloop", image, root)
	t.Cleanup(func() { must(t, unix.Unmount(root, unix.MNT_DETACH)) })
	data, err := datadir.Claim(filepath.Join(root, "mon.a"), wire.UUID{1}, "mon", "mon.a")
	must(t, err)
	t.Cleanup(data.Close)
	return &scene{t, root, data, secret.Source("command:echo " + secret.New())}
}

func (s *scene) open() *Store {
	s.t.Helper()
	store, err := OpenStore(s.t.Context(), s.data, s.source)
	must(s.t, err)
	must(s.t, store.EncryptIfNew())
	return store
}

func (s *scene) write(dir, text string) {
	must(s.t, os.MkdirAll(s.data.File(dir+"/snapshots"), 0o700))
	must(s.t, os.WriteFile(s.data.File(dir+"/snapshots/state"), []byte(text), 0o600))
}

// wantEncrypted locks the store, as a reboot would, and reads it again.
func (s *scene) wantEncrypted(text string) {
	s.t.Helper()
	must(s.t, fscrypt.Lock(s.data.File(storeDir)))
	if exists(s.data.File("store/snapshots")) {
		s.t.Fatal("the locked store shows its names")
	}
	s.open()
	if got, err := os.ReadFile(s.data.File("store/snapshots/state")); err != nil || string(got) != text {
		s.t.Fatalf("the store has %q, %v, want %q", got, err, text)
	}
}

func (s *scene) fillDisk() (free func()) {
	f, err := os.Create(filepath.Join(s.root, "filler"))
	must(s.t, err)
	for at := int64(0); err == nil; at += 4096 {
		err = unix.Fallocate(int(f.Fd()), 0, at, 4096)
	}
	must(s.t, f.Close())
	return func() { must(s.t, errors.Join(os.Remove(f.Name()), syncPath(s.root))) }
}

func TestACopyIsFinishedAfterACrashAtEachStep(t *testing.T) {
	exchange := func(s *scene) {
		must(s.t, unix.Renameat2(unix.AT_FDCWD, s.data.File(swapDir), unix.AT_FDCWD, s.data.File(storeDir), unix.RENAME_EXCHANGE))
	}
	steps := []func(*scene){
		func(*scene) {},
		func(s *scene) {
			must(s.t, errors.Join(s.open().MakeDir(s.data.File(swapDir)), os.Remove(s.data.File(swapDir))))
		},
		func(s *scene) { must(s.t, os.Mkdir(s.data.File(swapDir), 0o700)) },
		func(s *scene) { must(s.t, s.open().MakeDir(s.data.File(swapDir))) },
		func(s *scene) { s.write(swapDir, "a par") },
		func(s *scene) { s.write(swapDir, "the state") },
		exchange,
		func(s *scene) { s.write(swapDir, "\x00\x00\x00 state") },
	}
	s := newScene(t)
	for done := range steps {
		must(t, empty(s.data.Path, datadir.MetaFile))
		s.write(storeDir, "the state")
		for _, step := range steps[:done+1] {
			step(s)
		}
		must(t, s.open().ConvertByCopy("ca"))
		s.wantEncrypted("the state")
		if c, err := readConversion(s.data.Path); err != nil || c == nil || c.CA != "ca" || exists(s.data.File(swapDir)) {
			t.Errorf("after step %d: the conversion is %+v, %v, or the plain store is left", done, c, err)
		}
	}
}

func TestAFullDiskLosesNeitherStoreNorKey(t *testing.T) {
	s := newScene(t)
	s.write(storeDir, "the state")
	free := s.fillDisk()
	wantError(t, s.open().ConvertByCopy(""), "no space left")
	free()
	must(t, s.open().ConvertByCopy(""))

	both := secret.Source("command:echo " + secret.New() + "; " + strings.TrimPrefix(string(s.source), "command:"))
	secrets, err := both.Read(t.Context())
	must(t, err)
	s.fillDisk()
	wantError(t, reseal(s.data.Path, secrets), "no space left")
	s.wantEncrypted("the state")
}

func TestABadKeyFileIsNeverReplaced(t *testing.T) {
	s := newScene(t)
	key := s.data.File(KeyFile)
	s.open()
	foreign, err := os.ReadFile(key)
	must(t, errors.Join(err, empty(s.data.Path, datadir.MetaFile)))
	s.open()
	s.write(storeDir, "the state")
	good, err := os.ReadFile(key)
	must(t, errors.Join(err, os.Remove(key)))
	s.open() // from the spare
	s.wantEncrypted("the state")
	must(t, errors.Join(spare.Drop(key), os.Remove(key)))

	_, err = OpenStore(t.Context(), s.data, s.source)
	wantError(t, err, "is missing: put that back")
	for content, text := range map[string]string{
		"":              "is damaged",
		"\x00\x00":      "was destroyed",
		`{"format": 2}`: "has format 2",
		string(foreign): "encrypted with another key",
		strings.Replace(string(good), `"sealed": "Y`, `"sealed": "Z`, 1): "is damaged",
	} {
		must(t, errors.Join(spare.Drop(key), os.WriteFile(key, []byte(content), 0o600)))
		_, err := OpenStore(t.Context(), s.data, s.source)
		wantError(t, err, text)
	}
	must(t, os.WriteFile(key, good, 0o600))
	s.wantEncrypted("the state")
}

func TestAConfigurationThatAnEditorHasExposedIsHiddenAgain(t *testing.T) {
	s := newScene(t)
	path := filepath.Join(s.root, confName)
	must(t, errors.Join(OpenHost(t.Context(), s.root, s.source), SaveConf(conf.Default(), s.root)))
	run(t, "sed", "-i", "$ a pool_size = 2", path)
	must(t, errors.Join(OpenHost(t.Context(), s.root, ""), fscrypt.Lock(PrivateDir(s.root))))
	_, err := conf.Load(path)
	wantError(t, err, "is encrypted and locked")
	must(t, UnlockHost(t.Context(), s.root, ""))
	if c, err := conf.Load(path); err != nil || c.PoolSize != 2 {
		t.Fatalf("the edit is lost: %v", err)
	}

	must(t, os.Chown(filepath.Join(s.root, KeyFile), 1, 1))
	wantError(t, UnlockHost(t.Context(), s.root, ""), "belongs to another user")
}

// Depending on its version and the mount's options, the kernel may ignore O_DIRECT for an encrypted file.
// An asynchronous write would then block in a system call that Go's scheduler does not know of.
func TestAnEncryptedLogIsWrittenAsynchronouslyOnlyWithDirectIO(t *testing.T) {
	s := newScene(t)
	s.open()
	s.write(storeDir, "")
	path := s.data.File("store/snapshots/state")
	must(t, os.WriteFile(path, make([]byte, 4096), 0o600))
	run(t, "dd", "of="+path, "oflag=nocache", "conv=notrunc,fdatasync", "count=0") // drops its pages
	run(t, "dd", "if="+path, "of=/dev/null", "iflag=direct", "bs=4096")
	buffered := run(t, "fincore", "--noheadings", "--output=PAGES", path) != "0"

	f, err := syncwrite.Open(path)
	if err == nil {
		must(t, f.Close())
	}
	if errors.Is(err, errors.ErrUnsupported) != buffered {
		t.Errorf("Open returns %v; a direct read fills the page cache: %v", err, buffered)
	}
}

func blankDisk(t *testing.T, size string) string {
	image := filepath.Join(t.TempDir(), "raw")
	run(t, "truncate", "-s", size, image)
	disk := run(t, "losetup", "--find", "--show", image)
	t.Cleanup(func() { run(t, "losetup", "--detach", disk) })
	return disk
}

// Otherwise the OSD would forget its plain disk, and report that as discarded.
func TestAnErasureWaitsForItsDisk(t *testing.T) {
	dir, disk := t.TempDir(), blankDisk(t, "8M")
	if got, err := BlankedDisk(dir, disk); got != disk || err != nil {
		t.Errorf("a blank disk: %q, %v", got, err)
	}
	if got, err := BlankedDisk(dir, ""); got != "" || err != nil {
		t.Errorf("an OSD without a raw disk: %q, %v", got, err)
	}
	_, err := BlankedDisk(dir, "/dev/not-attached")
	wantError(t, err, "still to be erased")
	run(t, "mkfs.ext4", "-q", disk)
	_, err = BlankedDisk(dir, disk)
	wantError(t, err, disk+" holds ")
}

func TestAVolumeIsFormattedOnlyOnABlankDiskOrItsOwn(t *testing.T) {
	s := newScene(t)
	disk := blankDisk(t, "70657K") // no other device has that size
	run(t, "cryptsetup", "--version")
	store, r := s.open(), deviceRecord{UUID: wire.UUID{7}.String(), Path: disk}

	must(t, store.formatVolume(t.Context(), &r))
	run(t, "dd", "if=/dev/zero", "of="+disk, "bs=512", "seek=1", "count=100", "conv=fsync") // a crash after the first sector
	must(t, store.formatVolume(t.Context(), &r))
	passphrase := filepath.Join(t.TempDir(), "passphrase")
	must(t, os.WriteFile(passphrase, store.keys.device, 0o600))
	run(t, "cryptsetup", "open", "--test-passphrase", "--key-file", passphrase, disk)
	if name, cluster, isOurs := OwnerOf(disk); name != "mon.a" || cluster != s.data.Meta.Cluster || !isOurs {
		t.Errorf("the owner is %q of %q, %v", name, cluster, isOurs)
	}
	wantError(t, store.formatVolume(t.Context(), &deviceRecord{UUID: wire.UUID{8}.String(), Path: disk}), "holds a LUKS volume")

	r.Path = "/dev/renamed"
	must(t, r.save(s.data.Path))
	s.data.Close()
	must(t, Destroy(s.data.Path))
	if _, err := luks.ReadHeader(disk); !errors.Is(err, luks.ErrNoHeader) {
		t.Errorf("after Destroy: %v", err)
	}
	d, err := blockdev.Open(disk, os.O_RDONLY)
	must(t, err)
	content, err := d.Content()
	must(t, errors.Join(err, d.Close(), os.Remove(s.data.Path)))
	if content != "" {
		t.Errorf("after Destroy the disk holds %s", content)
	}
}

func TestAnErasureIsFinishedAfterACrashAtEachStep(t *testing.T) {
	s := newScene(t)
	steps := []func() error{
		func() error { return GiveUp(s.data) },
		func() error { return os.Remove(s.data.File("store/snapshots/state")) },
		func() error { return empty(s.data.Path, datadir.MetaFile, erasingFile) },
		func() error { return Conversion{}.save(s.data.Path) },
	}
	for done := range steps {
		must(t, empty(s.data.Path, datadir.MetaFile))
		s.write(storeDir, "plain text")
		for _, step := range steps[:done+1] {
			must(t, step())
		}
		if !IsGivenUp(s.data.Path) {
			t.Fatalf("after step %d the next start would use what is left", done)
		}
		must(t, EraseGivenUp(s.data.Path, ""))
		if IsGivenUp(s.data.Path) {
			t.Fatalf("after step %d the next start would erase the new store", done)
		}
		s.open()
		s.write(storeDir, "refilled")
		s.wantEncrypted("refilled")
	}
}
