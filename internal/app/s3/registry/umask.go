package registry

import (
	"fmt"
	"strconv"
)

// Umask is that of a bucket's new files and directories. Its text is octal.
type Umask uint32

func (u Umask) String() string { return fmt.Sprintf("%03o", uint32(u)) }

// MarshalText implements encoding.TextMarshaler.
func (u Umask) MarshalText() ([]byte, error) { return []byte(u.String()), nil }

// UnmarshalText refuses a mask that takes rights from the owner, who needs them to finish an upload.
func (u *Umask) UnmarshalText(text []byte) error {
	mask, err := strconv.ParseUint(string(text), 8, 6)
	if err != nil {
		return fmt.Errorf("a umask is an octal number from 000 to 077, not %q", text)
	}
	*u = Umask(mask)
	return nil
}
