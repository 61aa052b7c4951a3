package erasure

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

// corpus returns n bytes of a file, or of the source code of Go. It repeats them if they are fewer.
func corpus(file string, n int) []byte {
	var text []byte
	if file != "" {
		f := rig.Get(os.Open(file))
		text = rig.Get(io.ReadAll(io.LimitReader(f, int64(n))))
		rig.Must(f.Close())
	} else {
		root := strings.TrimSpace(rig.Run("go", "env", "GOROOT")) + "/src/"
		rig.Must(filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
			if err == nil && len(text) < n && entry.Type().IsRegular() && strings.HasSuffix(path, ".go") {
				text = append(text, rig.Get(os.ReadFile(path))...)
			}
			return err
		}))
	}
	if len(text) == 0 {
		rig.Failf("there is no text to compress")
	}
	return bytes.Repeat(text, n/len(text)+1)[:n]
}

func ratioOfZstd(w rig.Workspace, text []byte) string {
	file := w.Path("text")
	rig.Must(os.WriteFile(file, text, 0o600))
	if _, err := rig.Try("zstd", "-q", "-1", file); err != nil {
		return fmt.Sprintf("zstd -1 was not measured: %v", err)
	}
	return fmt.Sprintf("zstd -1 shrinks the text to %.3f times its size.", float64(rig.Get(os.Stat(file+".zst")).Size())/float64(len(text)))
}

// part is the share of one file in the data.
func (b *compressionBench) part(data []byte, file int) []byte {
	return data[file*b.streamMiB*mib:][:b.streamMiB*mib]
}

func (b *compressionBench) store(prefix string, data []byte) {
	inParallel(b.streams, func(file int) {
		f := rig.Get(os.Create(fmt.Sprint(prefix, file)))
		for piece := range slices.Chunk(b.part(data, file), mib) {
			rig.Get(f.Write(piece))
		}
		rig.Must(errors.Join(f.Sync(), f.Close()))
	})
}

func (b *compressionBench) load(prefix string, data []byte) {
	inParallel(b.streams, func(file int) {
		f, got := rig.Get(os.Open(fmt.Sprint(prefix, file))), make([]byte, mib)
		for piece := range slices.Chunk(b.part(data, file), mib) {
			rig.Get(io.ReadFull(f, got))
			if !bytes.Equal(got, piece) {
				rig.Failf("%s has wrong bytes", f.Name())
			}
		}
		rig.Must(f.Close())
	})
}

// smallReads reads random blocks of the text, so far apart that none warms another.
func (b *compressionBench) smallReads() {
	const apart = 256 << 10
	onHardDisks := b.bench
	onHardDisks.speed = hardDisk
	onHardDisks.cold(func(dir string) {
		var files []*os.File
		for file := range b.streams {
			f := rig.Get(os.OpenFile(fmt.Sprint(dir+oldFiles, file), os.O_RDONLY|syscall.O_DIRECT, 0))
			rig.Defer(f.Close)
			files = append(files, f)
		}
		var ms []float64
		places, got := rand.Perm(len(b.text)/apart), make([]byte, blockBytes)
		for _, place := range places[:min(len(places), b.writes)] {
			at, began := place*apart+rand.IntN(apart/blockBytes)*blockBytes, time.Now()
			rig.Get(files[at/(b.streamMiB*mib)].ReadAt(got, int64(at%(b.streamMiB*mib))))
			ms = append(ms, time.Since(began).Seconds()*1e3)
			if !bytes.Equal(got, b.text[at:][:blockBytes]) {
				rig.Failf("the block at %d of the text is wrong", at)
			}
		}
		b.report("cold 4 KiB read on hard disks, median ms", fmt.Sprintf("%.2f", rig.Median(ms)))
	})
}
