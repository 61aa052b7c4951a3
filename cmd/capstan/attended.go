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
	wrappers = strings.Fields("sudo doas timeout time flock xargs strace")
	shells   = strings.Fields("sh ash bash dash zsh ksh mksh csh tcsh fish")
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
			return slices.Contains(shells, name) && readsFromPerson(pid, args[1:])
		}
		pid = parent
	}
	return false
}

// readsFromPerson is for a shell, which has neither a script nor -c then. Its subshells show the same arguments.
func readsFromPerson(pid int, args []string) bool {
	input, err := os.Readlink(fmt.Sprintf("/proc/%d/fd/0", pid))
	isTerminal := strings.HasPrefix(input, "/dev/pts/") || strings.HasPrefix(input, "/dev/tty") || input == "/dev/console"
	isOperand := func(arg string) bool { return !strings.HasPrefix(arg, "-") }
	return err == nil && isTerminal && !slices.ContainsFunc(args, isOperand)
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
