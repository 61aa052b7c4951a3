package iobench

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
)

// IO500's sizes.
const (
	easyTransfer  = 2 << 20
	hardTransfer  = 47008
	hardFileBytes = 3901
)

const hardDir = "mdtest-hard"

type phase struct {
	name, unit string
	writes     bool // until the time is up
	run        func(*job, *round) error
}

// phases are in IO500's order.
var phases = []phase{
	{"ior-easy-write", Bandwidth, true, func(j *job, r *round) error { return j.writeData(r, easy) }},
	{"mdtest-easy-write", Metadata, true, func(j *job, r *round) error { return j.createFiles(r, easy) }},
	{"ior-hard-write", Bandwidth, true, func(j *job, r *round) error { return j.writeData(r, hard) }},
	{"mdtest-hard-write", Metadata, true, func(j *job, r *round) error { return j.createFiles(r, hard) }},
	{"find", Metadata, false, (*job).find},
	{"ior-easy-read", Bandwidth, false, func(j *job, r *round) error { return j.readData(r, easy) }},
	{"mdtest-easy-stat", Metadata, false, onFiles(easy, (*job).statFile)},
	{"ior-hard-read", Bandwidth, false, func(j *job, r *round) error { return j.readData(r, hard) }},
	{"mdtest-hard-stat", Metadata, false, onFiles(hard, (*job).statFile)},
	{"mdtest-easy-delete", Metadata, false, onFiles(easy, (*job).deleteFile)},
	{"mdtest-hard-read", Metadata, false, onFiles(hard, (*job).readFile)},
	{"mdtest-hard-delete", Metadata, false, onFiles(hard, (*job).deleteFile)},
}

// kind is easy, where each job has its own file or directory, or hard, where all share one.
type kind int

const (
	easy kind = iota
	hard
)

func (k kind) transferBytes() int64 { return [...]int64{easyTransfer, hardTransfer}[k] }
func (k kind) fileBytes() int64     { return [...]int64{0, hardFileBytes}[k] }

type job struct {
	*Bench
	fs        FS
	number    int64
	next      *job
	got, want []byte

	transfers, files [2]int64 // written, by kind
}

func (j *job) easyDir() string { return j.path(fmt.Sprint("mdtest-easy.", j.number)) }

func (j *job) dataFile(k kind) string {
	if k == hard {
		return j.path("ior-hard")
	}
	return j.path(fmt.Sprint("ior-easy.", j.number))
}

// offset is that of the job's transfer i. In the shared file the jobs' transfers alternate.
func (j *job) offset(k kind, i int64) int64 {
	if k == hard {
		i = i*int64(len(j.Clients)) + j.number
	}
	return i * k.transferBytes()
}

func (j *job) smallFile(k kind, i int64) string {
	if k == hard {
		return j.path(hardDir, fmt.Sprintf("%d.%d", j.number, i))
	}
	return j.easyDir() + "/" + strconv.FormatInt(i, 10)
}

func (j *job) withFile(name string, flags int, use func(File) error) error {
	f, err := j.fs.OpenFile(name, flags)
	if err != nil {
		return err
	}
	return errors.Join(use(f), f.Close())
}

func (j *job) writeData(r *round, k kind) error {
	name, size := j.dataFile(k), k.transferBytes()
	return j.withFile(name, os.O_WRONLY|os.O_CREATE, func(f File) (err error) {
		j.transfers[k], err = r.repeat(max(j.Bytes/size, 1), size, func(i int64) error {
			return j.write(f, name, j.offset(k, i), size)
		})
		if err != nil {
			return err
		}
		return f.Sync()
	})
}

func (j *job) readData(r *round, k kind) error {
	name, size := j.next.dataFile(k), k.transferBytes()
	return j.withFile(name, os.O_RDONLY, func(f File) error {
		_, err := r.repeat(j.next.transfers[k], size, func(i int64) error {
			return j.verify(f, name, j.next.offset(k, i), size)
		})
		return err
	})
}

func (j *job) createFiles(r *round, k kind) (err error) {
	j.files[k], err = r.repeat(j.Files, 1, func(i int64) error {
		name := j.smallFile(k, i)
		return j.withFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, func(f File) error {
			return j.write(f, name, 0, k.fileBytes())
		})
	})
	if err != nil {
		return err
	}
	return j.withFile([...]string{j.easyDir(), j.path(hardDir)}[k], os.O_RDONLY, File.Sync)
}

// onFiles returns a phase in which each job visits the small files of the next.
func onFiles(k kind, visit func(j *job, name string, size int64) error) func(*job, *round) error {
	return func(j *job, r *round) error {
		_, err := r.repeat(j.next.files[k], 1, func(i int64) error {
			return visit(j, j.next.smallFile(k, i), k.fileBytes())
		})
		return err
	}
}

func (j *job) statFile(name string, size int64) error {
	info, err := j.fs.Lstat(name)
	if err == nil && info.Size() != size {
		return fmt.Errorf("%s has %d bytes, but %d were written", name, info.Size(), size)
	}
	return err
}

func (j *job) readFile(name string, size int64) error {
	return j.withFile(name, os.O_RDONLY, func(f File) error { return j.verify(f, name, 0, size) })
}

func (j *job) deleteFile(name string, _ int64) error { return j.fs.Remove(name) }

// find lists and stats. Each job takes the easy directory of the one before it, so that the stat
// phase does not find it cached. The first also takes the hard directory.
func (j *job) find(r *round) error {
	previous, hardFiles := j, j.files[hard]
	for other := j.next; other != j; other = other.next {
		previous, hardFiles = other, hardFiles+other.files[hard]
	}
	if err := j.findIn(r, previous.easyDir(), previous.files[easy], easy); err != nil || j.number != 0 {
		return err
	}
	return j.findIn(r, j.path(hardDir), hardFiles, hard)
}

func (j *job) findIn(r *round, dir string, files int64, k kind) error {
	return j.withFile(dir, os.O_RDONLY, func(f File) error {
		var found int64
		for {
			entries, err := f.ReadDir(1024)
			if errors.Is(err, io.EOF) {
				break
			} else if err != nil {
				return err
			}
			n, err := r.repeat(int64(len(entries)), 1, func(i int64) error {
				return j.statFile(dir+"/"+entries[i].Name(), k.fileBytes())
			})
			found += n
			if err != nil {
				return err
			}
		}
		if found != files {
			return fmt.Errorf("%s has %d entries, but %d were created", dir, found, files)
		}
		return nil
	})
}
