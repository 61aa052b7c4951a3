package serial

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"net"
)

// measure returns what the mount with the probe at socket did during work. It also writes a CPU profile, if one is named.
func measure(socket, profile string, work func() error) (_ *report, err error) {
	c, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: socket})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	in := bufio.NewReader(c)
	if _, err := fmt.Fprintln(c, profile); err != nil {
		return nil, err
	}
	if _, err := in.ReadString('\n'); err != nil {
		return nil, fmt.Errorf("start the probe: %w", err)
	}
	if err := errors.Join(work(), c.CloseWrite()); err != nil {
		return nil, err
	}
	r := &report{}
	if err := json.NewDecoder(in).Decode(r); err != nil {
		return nil, fmt.Errorf("read the probe's report: %w", err)
	}
	if r.Unlisted > 0 {
		return nil, fmt.Errorf("the probe had no room for %d locks and goroutines: use fewer or smaller files", r.Unlisted)
	}
	return r, nil
}
