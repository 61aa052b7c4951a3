package churn

import (
	"errors"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/internal/differ"
	"github.com/capstan-fs/capstan/integration/internal/filetree"
)

// lockOften locks a file until its mount grants the locks itself, and keeps one byte. Another mount must
// then find exactly that byte locked.
func lockOften(t *turn) (err error) {
	name, err := t.some(t.home.tree, filetree.Entry.IsFile)
	if err != nil || t.harm.Full || t.destroyed {
		return errSkipped
	}
	defer func() { err = errors.Join(err, t.releaseFiles()) }()
	const rivalFD, freeByte, heldByte = fd + 1, 0, 5
	lock := func(fd, kind int, at int64) differ.Step {
		return differ.Step{Op: "ofd-setlk", FD: fd, Flags: kind, Off: at, Len: 1}
	}
	rival := t.as(t.uid, t.soundMount(t.mount))
	steps := []differ.Step{
		{Op: "open", FD: fd, Path: t.inHome(name), Flags: unix.O_RDWR},
		{Op: "open", FD: rivalFD, Path: rival.inHome(name), Flags: unix.O_RDONLY},
	}
	for range 10 {
		steps = append(steps, lock(fd, unix.F_WRLCK, freeByte), lock(fd, unix.F_UNLCK, freeByte))
	}
	steps = append(steps, lock(fd, unix.F_WRLCK, heldByte), lock(rivalFD, unix.F_RDLCK, freeByte), lock(rivalFD, unix.F_UNLCK, freeByte))
	if _, err := t.succeed(steps...); err != nil {
		return err
	}
	conflicting := lock(rivalFD, unix.F_RDLCK, heldByte)
	got, err := rival.do(conflicting)
	if err != nil {
		return err
	}
	if got.Errno != unix.EAGAIN {
		return t.report(finding{rule: sameResult, step: conflicting, text: "got " + got.String() + ", want EAGAIN"})
	}
	_, err = t.succeed(lock(fd, unix.F_UNLCK, heldByte))
	return err
}
