package top

import (
	"context"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// keyboard reads single keys from a terminal. A nil keyboard has no keys.
type keyboard struct {
	in    *os.File
	saved unix.Termios
}

// openKeyboard returns nil if in is not a terminal.
func openKeyboard(in *os.File) *keyboard {
	saved, err := unix.IoctlGetTermios(int(in.Fd()), unix.TCGETS)
	if err != nil {
		return nil
	}
	return &keyboard{in, *saved}
}

// grab turns off line editing and echo.
func (k *keyboard) grab() error {
	if k == nil {
		return nil
	}
	mode := k.saved
	mode.Lflag &^= unix.ICANON | unix.ECHO
	mode.Cc[unix.VMIN], mode.Cc[unix.VTIME] = 1, 0
	return k.setMode(mode)
}

func (k *keyboard) restore() error {
	if k == nil {
		return nil
	}
	return k.setMode(k.saved)
}

func (k *keyboard) setMode(mode unix.Termios) error {
	if err := unix.IoctlSetTermios(int(k.in.Fd()), unix.TCSETS, &mode); err != nil {
		return fmt.Errorf("set the terminal's mode: %w", err)
	}
	return nil
}

func (k *keyboard) keys(ctx context.Context) <-chan byte {
	if k == nil {
		return nil
	}
	keys := make(chan byte)
	go func() {
		for key := make([]byte, 1); ; {
			if _, err := k.in.Read(key); err != nil {
				return // signals still end the program
			}
			select {
			case keys <- key[0]:
			case <-ctx.Done():
				return
			}
		}
	}()
	return keys
}
