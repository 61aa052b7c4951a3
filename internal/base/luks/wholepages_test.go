package luks

import (
	"errors"
	"io"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/blockdev"
)

func TestADiskOfAnOddSizeIsCutAndClaimed(t *testing.T) {
	if err := unix.Access("/dev/loop-control", unix.W_OK); err != nil {
		t.Skip("needs root and loop devices: ", err)
	}
	opened := func(f *os.File, err error) *os.File {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := f.Close(); err != nil {
				t.Error(err)
			}
		})
		return f
	}
	image := opened(os.Create(t.TempDir() + "/image"))
	if err := image.Truncate(HeaderBytes + 7*sectorBytes); err != nil {
		t.Fatal(err)
	}
	disk := opened(attachLoop(&unix.LoopConfig{Fd: uint32(image.Fd()), Info: unix.LoopInfo64{Flags: unix.LO_FLAGS_AUTOCLEAR}}))
	if size, err := opened(wholePagesOf(disk.Name())).Seek(0, io.SeekEnd); size != HeaderBytes {
		t.Errorf("the view has %d bytes: %v", size, err)
	}
	if _, err := blockdev.Open(disk.Name(), os.O_RDWR|os.O_EXCL); !errors.Is(err, unix.EBUSY) {
		t.Errorf("another program can claim the disk: %v", err)
	}
}
