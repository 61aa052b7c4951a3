package lockcert

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// target is a directory on this machine or, with a host, on another.
type target struct {
	host string // as the launch command gets it: an IPv6 address has no brackets
	dir  string // absolute
	name string // for people
}

// A host and the remote program stand on a command line, which one or two shells may read. So they
// have no character that a shell treats specially, and do not begin like an option.
var (
	plainName    = regexp.MustCompile(`^\w[\w.-]*$`)
	plainAddress = regexp.MustCompile(`^[\w:.%-]+$`)
	plainProgram = regexp.MustCompile(`^[\w./][\w./+-]*$`)
)

// parseTarget reads DIR or [USER@]HOST:/DIR. An existing local directory is never taken for the latter.
func parseTarget(arg string) (target, error) {
	_, localErr := os.Stat(arg)
	if localErr == nil || arg == "" {
		abs, err := filepath.Abs(arg)
		return target{dir: abs, name: abs}, err
	}
	host, dir, remote := strings.Cut(arg, ":/")
	if !remote || strings.Contains(host, "/") {
		if before, _, colon := strings.Cut(arg, ":"); colon && !strings.Contains(before, "/") {
			return target{}, fmt.Errorf("%w (a remote directory is HOST:/DIR, with an absolute path)", localErr)
		}
		return target{}, localErr
	}
	host, err := parseHost(host)
	if err != nil {
		return target{}, fmt.Errorf("%q: %w", arg, err)
	}
	return target{host: host, dir: "/" + dir, name: arg}, nil
}

func parseHost(s string) (string, error) {
	user, host := "", s
	if i := strings.LastIndex(s, "@"); i >= 0 {
		for part := range strings.SplitSeq(s[:i], "@") { // a user may have a domain
			if !plainName.MatchString(part) {
				return "", errors.New("a user name has letters, digits, dots, _ and -, and does not begin with - or a dot")
			}
		}
		user, host = s[:i+1], s[i+1:]
	}
	if plainName.MatchString(host) {
		return user + host, nil
	}
	if strings.HasPrefix(host, "[") && strings.HasSuffix(host, "]") {
		host = host[1 : len(host)-1]
	}
	if _, err := netip.ParseAddr(host); err != nil || !plainAddress.MatchString(host) {
		return "", errors.New("the host is neither a name nor an IP address (a port belongs in the launch command)")
	}
	return user + host, nil
}

// launchScript returns the shell command that runs its arguments on a host.
func launchScript(launch, host string) string {
	if !strings.Contains(launch, "{host}") {
		launch += " {host}"
	}
	return "exec " + strings.ReplaceAll(launch, "{host}", host) + ` "$@"`
}
