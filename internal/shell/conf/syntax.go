package conf

import (
	"errors"
	"fmt"
	"net"
	"regexp"
	"strconv"
	"strings"

	"github.com/BurntSushi/toml"

	"github.com/capstan-fs/capstan/internal/base/smalltoml"
)

// choice normalises a value of a setting with a fixed list of them.
func choice(text string) string {
	if text = strings.ToLower(strings.TrimSpace(text)); text == "warning" {
		return "warn"
	}
	return text
}

// CheckAddr refuses an address that is not HOST:PORT, and says how to write it.
func CheckAddr(addr string) error {
	if _, rest, ok := strings.Cut(addr, "://"); ok {
		hostPort, _, _ := strings.Cut(rest, "/")
		return fmt.Errorf("%q is a URL: write HOST:PORT, as in %q", addr, hostPort)
	}
	if _, port, err := net.SplitHostPort(addr); err == nil {
		if _, err := strconv.ParseUint(port, 10, 16); errors.Is(err, strconv.ErrRange) {
			return fmt.Errorf("the port of %q is above 65535", addr)
		}
		return nil
	}
	if _, err := strconv.ParseUint(addr, 10, 16); err == nil {
		return fmt.Errorf("%q has no host: write \"HOST:%s\"", addr, addr)
	}
	return fmt.Errorf("%q has no port: write %q", addr, net.JoinHostPort(strings.Trim(addr, "[]"), "PORT"))
}

// checkAddrs checks the values of a setting that holds addresses.
func (k *Knob) checkAddrs(values ...string) error {
	if strings.HasSuffix(k.Name, "_network") {
		return checkSubnets(values)
	}
	if !strings.HasSuffix(k.Name, "_listen") && !strings.HasSuffix(k.Name, "_addrs") {
		return nil
	}
	for _, addr := range values {
		if err := CheckAddr(addr); err != nil && addr != "" {
			return err
		}
	}
	return nil
}

var unquotedValue = regexp.MustCompile(`^\W*(\w+)\s*=\s*([^"'#\s][^"'#]*?)\s*(#.*)?$`)

// quotingFix returns a line with quotes around its value, or "" if quotes are not what it lacks.
func quotingFix(line string) string {
	m := unquotedValue.FindStringSubmatch(line)
	if m == nil || validTOML(line) {
		return ""
	}
	key, value := m[1], m[2]
	if !strings.HasPrefix(value, "[") || !strings.HasSuffix(value, "]") {
		return fmt.Sprintf("%s = %q", key, strings.Trim(value, "“”‘’"))
	}
	items, _ := stringList(value[1 : len(value)-1])
	for i, item := range items {
		items[i] = strconv.Quote(strings.Trim(item, "“”‘’"))
	}
	return fmt.Sprintf("%s = [%s]", key, strings.Join(items, ", "))
}

func validTOML(text string) bool {
	_, err := smalltoml.Decode(text, &struct{}{})
	return err == nil
}

// syntaxError explains why text is not TOML.
func syntaxError(text string, cause toml.ParseError) error {
	if strings.Contains(text, "\x00") {
		return errors.New("the file is UTF-16 or binary: save it as UTF-8")
	}
	lines, n := strings.Split(text, "\n"), cause.Position.Line
	if n >= 1 && n <= len(lines) {
		if fix := quotingFix(lines[n-1]); fix != "" {
			return fmt.Errorf("line %d: the value needs quotes: write %s", n, fix)
		}
	}
	return fmt.Errorf("line %d: %s", n, cause.Message)
}
