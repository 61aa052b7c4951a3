package localmount

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"
)

const (
	// ShutdownVerb is the command that runs FinishAll.
	ShutdownVerb = "finish-mounts"
	// shutdownUnit runs that when it stops. It is transient, so it needs no installation.
	shutdownUnit = "capstan-shutdown.service"

	systemdLimit = 10 * time.Second
)

// outlivedBy orders a unit so that it stops before the network and a local server do.
const outlivedBy = "--property=After=network.target network-online.target capstan.service"

func rootUnderSystemd() bool {
	_, err := os.Stat("/run/systemd/system")
	return err == nil && os.Geteuid() == 0
}

// findProgram has a default, since a mount helper may get no PATH.
func findProgram(name string) string {
	if program, err := exec.LookPath(name); err == nil {
		return program
	}
	return "/bin/" + name
}

func runProgram(ctx context.Context, name string, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, systemdLimit)
	defer cancel()
	out, err := exec.CommandContext(ctx, findProgram(name), args...).CombinedOutput()
	out = bytes.TrimSpace(out)
	if err != nil {
		return out, fmt.Errorf("%s: %w: %s", name, err, out)
	}
	return out, nil
}

// PrepareShutdown has systemd run FinishAll after it has stopped the users of remote file systems, and before
// it stops the network. Without systemd, or without root, it does nothing.
func PrepareShutdown(ctx context.Context) error {
	isPrepared := func() bool {
		_, err := os.Stat("/run/systemd/transient/" + shutdownUnit)
		return err == nil
	}
	if !rootUnderSystemd() || isPrepared() {
		return nil
	}
	program, err := os.Executable()
	if err != nil {
		return err
	}
	_, err = runProgram(ctx, "systemd-run", "--no-block", "--collect", "--unit="+shutdownUnit, "--remain-after-exit",
		"--description=Flush Capstan mounts at shutdown", outlivedBy,
		"--property=Wants=remote-fs-pre.target", "--property=Before=remote-fs-pre.target", "--property=TimeoutStopSec=30min",
		"--property=IgnoreOnIsolate=yes",
		fmt.Sprintf("--property=ExecStop=%q %s", strings.TrimSuffix(program, " (deleted)"), ShutdownVerb), findProgram("true"))
	if isPrepared() { // perhaps by another mount
		return nil
	}
	return err
}

// SystemIsStopping is false if somebody has only stopped the unit.
func SystemIsStopping(ctx context.Context) bool {
	state, _ := runProgram(ctx, "systemctl", "is-system-running") // it fails in every state but "running"
	return string(state) == "stopping"
}

// hasStoppingServices reports whether systemd has yet to stop a service that is ordered after a mount, as by
// RequiresMountsFor=. Such a service may have no file open, and would write into the bare mountpoint after an unmount.
func hasStoppingServices(ctx context.Context, point string) (bool, error) {
	later, err := runProgram(ctx, "systemctl", "show", "--property=Before", "--value", point)
	if err != nil {
		return false, err
	}
	isService := func(unit string) bool {
		return strings.HasSuffix(unit, ".service") || strings.HasSuffix(unit, ".scope")
	}
	services := slices.DeleteFunc(strings.Fields(string(later)), func(unit string) bool { return !isService(unit) })
	if len(services) == 0 {
		return false, nil
	}
	jobs, err := runProgram(ctx, "systemctl", append([]string{"show", "--property=Job", "--value", "--"}, services...)...)
	return err == nil && len(jobs) > 0, err
}

// OwnScope returns the words to put before a command that must outlive the job or login of this process. It
// returns none if systemd would not end that command, or cannot help.
func OwnScope(ctx context.Context) ([]string, error) {
	cgroups, err := os.ReadFile("/proc/self/cgroup")
	inUnit := bytes.Contains(cgroups, []byte(".service")) || bytes.Contains(cgroups, []byte(".scope"))
	if err != nil || !inUnit || !rootUnderSystemd() {
		return nil, err
	}
	args := []string{"--scope", "--quiet", "--collect", "--description=Capstan mount", outlivedBy, "--property=Before=" + shutdownUnit}
	if _, err := runProgram(ctx, "systemd-run", slices.Concat(args, []string{findProgram("true")})...); err != nil {
		return nil, err
	}
	return slices.Concat([]string{findProgram("systemd-run")}, args), nil
}

// InScope reports whether this process belongs to a scope, as the commands of a login do. A service or a mount
// unit is different: systemd takes it for dead when its processes leave it.
func InScope() bool {
	cgroups, err := os.ReadFile("/proc/self/cgroup") // absent if the kernel has no cgroups
	return err == nil && bytes.Contains(cgroups, []byte(".scope\n"))
}
