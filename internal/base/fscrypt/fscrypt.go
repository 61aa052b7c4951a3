// Package fscrypt drives the kernel's encryption of directories, with policies of version 2.
//
// A key belongs to the mounted file system. It stays there, for all processes, until Lock or the
// unmount. None of this needs a privilege.
package fscrypt

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Key is a master key. The kernel derives the key of each file from it.
type Key [unix.FSCRYPT_MAX_KEY_SIZE]byte

type keyID [unix.FSCRYPT_KEY_IDENTIFIER_SIZE]byte

// State says whether a directory is encrypted, and whether it can be read.
type State int

// The states of a directory.
const (
	Unsupported State = iota // it is plain, and its file system or the kernel cannot encrypt
	Plain
	Locked
	Unlocked
)

// Encrypted reports whether the directory has a policy.
func (s State) Encrypted() bool { return s == Locked || s == Unlocked }

// ErrOtherKey is returned by Unlock for a key that is not the directory's.
var ErrOtherKey = errors.New("it is encrypted with another key")

func ioctl(dir, op string, request uintptr, arg unsafe.Pointer) error {
	f, err := os.OpenFile(dir, os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, f.Fd(), request, uintptr(arg))
	if errno != 0 {
		return errors.Join(&fs.PathError{Op: op, Path: dir, Err: errno}, f.Close())
	}
	return f.Close()
}

func specifier(id keyID) unix.FscryptKeySpecifier {
	spec := unix.FscryptKeySpecifier{Type: unix.FSCRYPT_KEY_SPEC_TYPE_IDENTIFIER}
	copy(spec.U[:], id[:])
	return spec
}

// keyOf returns the identifier in the directory's policy. It is zero for a policy of version 1.
func keyOf(dir string) (keyID, error) {
	arg := unix.FscryptGetPolicyExArg{Size: uint64(unsafe.Sizeof(unix.FscryptPolicyV2{}))}
	err := ioctl(dir, "read the encryption policy of", unix.FS_IOC_GET_ENCRYPTION_POLICY_EX, unsafe.Pointer(&arg))
	policy := (*unix.FscryptPolicyV2)(unsafe.Pointer(&arg.Policy))
	if err != nil || policy.Version != unix.FSCRYPT_POLICY_V2 {
		return keyID{}, err
	}
	return policy.Master_key_identifier, nil
}

// StateOf looks at a directory.
func StateOf(dir string) (State, error) {
	id, err := keyOf(dir)
	switch {
	case errors.Is(err, unix.ENODATA):
		return Plain, nil
	case errors.Is(err, errors.ErrUnsupported), errors.Is(err, unix.ENOTTY), errors.Is(err, unix.EINVAL):
		return Unsupported, nil
	case err != nil:
		return Unsupported, err
	case id == keyID{}:
		return Unlocked, nil // the kernel does not tell for version 1, which only others set
	}
	arg := unix.FscryptGetKeyStatusArg{Key_spec: specifier(id)}
	err = ioctl(dir, "look for the key of", unix.FS_IOC_GET_ENCRYPTION_KEY_STATUS, unsafe.Pointer(&arg))
	if arg.Status == unix.FSCRYPT_KEY_STATUS_PRESENT {
		return Unlocked, err
	}
	return Locked, err
}

func addKey(dir string, key *Key) (keyID, error) {
	arg := struct {
		unix.FscryptAddKeyArg
		raw Key
	}{unix.FscryptAddKeyArg{Key_spec: specifier(keyID{}), Raw_size: uint32(len(key))}, *key}
	defer clear(arg.raw[:])
	err := ioctl(dir, "add the key of", unix.FS_IOC_ADD_ENCRYPTION_KEY, unsafe.Pointer(&arg))
	return keyID(arg.Key_spec.U[:]), err
}

// Encrypt gives an empty directory a policy, and leaves it unlocked. The policy is durable once
// the directory is synced.
func Encrypt(dir string, key *Key) error {
	id, err := addKey(dir, key)
	if err != nil {
		return err
	}
	policy := unix.FscryptPolicyV2{
		Version:                   unix.FSCRYPT_POLICY_V2,
		Contents_encryption_mode:  unix.FSCRYPT_MODE_AES_256_XTS,
		Filenames_encryption_mode: unix.FSCRYPT_MODE_AES_256_CTS,
		Flags:                     unix.FSCRYPT_POLICY_FLAGS_PAD_32,
		Master_key_identifier:     id,
	}
	return ioctl(dir, "encrypt", unix.FS_IOC_SET_ENCRYPTION_POLICY, unsafe.Pointer(&policy))
}

// Unlock makes an encrypted directory readable. It may be unlocked already.
func Unlock(dir string, key *Key) error {
	wanted, err := keyOf(dir)
	if err != nil {
		return err
	}
	id, err := addKey(dir, key)
	if err == nil && id != wanted {
		return fmt.Errorf("unlock %s: %w", dir, ErrOtherKey)
	}
	return err
}

// Lock withdraws this user's claim to the key of a directory. The kernel forgets the key when
// nobody has a claim and no file is open.
func Lock(dir string) error {
	id, err := keyOf(dir)
	if err != nil {
		return err
	}
	arg := unix.FscryptRemoveKeyArg{Key_spec: specifier(id)}
	// Through the parent, because the directory itself would count as an open file.
	err = ioctl(dir+"/..", "remove the key of a directory in", unix.FS_IOC_REMOVE_ENCRYPTION_KEY, unsafe.Pointer(&arg))
	if errors.Is(err, unix.ENOKEY) {
		return nil
	}
	return err
}
