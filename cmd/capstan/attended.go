package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

var (
	// wrappers run a command as their child, on behalf of whoever has started them.
	wrappers = strings.Fields("sudo doas su runuser timeout time flock xargs find strace")
	shells   = strings.Fields("sh ash bash dash zsh ksh mksh csh tcsh fish busybox")
)

// isAttended reports whether a person has typed the command. A doubt may then stop it, whereas a script must keep
// working, even if it runs at a terminal.
func isAttended() bool {
	const maxWrappers = 8
	terminal, err := os.Open("/dev/tty") // nohup and redirections leave it
	if err != nil || terminal.Close() != nil {
		return false
	}
	if session, err := unix.Getsid(0); err == nil && session == os.Getpid() { // as under ssh -t
		return true
	}
	pid := os.Getppid()
	for range maxWrappers {
		args, parent := commandOf(pid)
		name := strings.TrimPrefix(filepath.Base(args[0]), "-") // a login shell has that dash
		if !slices.Contains(wrappers, name) {
			return slices.Contains(shells, name) && readsFromPerson(pid, args)
		}
		pid = parent
	}
	return false
}

// readsFromPerson is for a shell, which has neither a script nor -c then.
func readsFromPerson(pid int, args []string) bool {
	for i := 1; i < len(args); i++ {
		if slices.Contains([]string{"--init-file", "--rcfile", "-o", "-O"}, args[i]) {
			i++ // its value
		} else if !strings.HasPrefix(args[i], "-") && !slices.Contains(shells, args[i]) { // busybox names its shell
			return false
		}
	}
	// A subshell shows the arguments of its parent. A shell that has redirected its input keeps the terminal as 10 or 255.
	for {
		for _, fd := range []int{0, 10, 255} {
			file, err := os.Readlink(fmt.Sprintf("/proc/%d/fd/%d", pid, fd))
			if err == nil && (strings.HasPrefix(file, "/dev/pts/") || strings.HasPrefix(file, "/dev/tty") || file == "/dev/console") {
				return true
			}
		}
		_, parent := commandOf(pid)
		if parentArgs, _ := commandOf(parent); !slices.Equal(parentArgs, args) || !isSubshell(pid, parent) {
			return false
		}
		pid = parent
	}
}

// isSubshell tells a fork from a new shell with the same arguments, as in `bash <script`, by where its stack lies.
func isSubshell(pid, parent int) bool {
	ours, err := os.ReadFile(fmt.Sprintf("/proc/%d/auxv", pid))
	theirs, parentErr := os.ReadFile(fmt.Sprintf("/proc/%d/auxv", parent))
	return err == nil && parentErr == nil && slices.Equal(ours, theirs)
}

// commandOf returns one empty argument for a process that has ended or is hidden.
func commandOf(pid int) (args []string, parent int) {
	line, lineErr := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	status, statusErr := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, field, _ := strings.Cut(string(status), "\nPPid:")
	if _, err := fmt.Sscan(field, &parent); err != nil || lineErr != nil || statusErr != nil {
		return []string{""}, 0
	}
	return strings.Split(strings.TrimSuffix(string(line), "\x00"), "\x00"), parent
}
