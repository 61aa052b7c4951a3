package blockdev

import (
	"bytes"
	"fmt"
)

// Reading a whole disk takes hours. A device counts as blank if both ends and evenly spread samples
// are zero, which covers all of a device of up to 1 GiB.
const (
	sampleBytes   = 1 << 20
	endSamples    = 16
	spreadSamples = 1024
)

// signatures improve the message of Content, for which any byte other than zero counts as content.
var signatures = []struct {
	offset      int
	magic, name string
}{
	{0, "CAPDEV\x00", "the data of an OSD"},
	{0, "XFSB", "an XFS file system"},
	{0, "LUKS\xba\xbe", "a LUKS volume"},
	{3, "NTFS    ", "an NTFS file system"},
	{54, "FAT1", "a FAT file system"},
	{82, "FAT32", "a FAT file system"},
	{512, "EFI PART", "a GPT partition table"},
	{512, "LABELONE", "an LVM physical volume"},
	{1080, "\x53\xef", "an ext2, ext3 or ext4 file system"},
	{4086, "SWAPSPACE2", "swap space"},
	{16374, "SWAPSPACE2", "swap space"}, // at the end of the first page
	{65526, "SWAPSPACE2", "swap space"},
	{4096, "\xfc\x4e\x2b\xa9", "a RAID member"},
	{65600, "_BHRfS_M", "a Btrfs file system"},
	{510, "\x55\xaa", "a partition table"},
}

func (d *Device) sampleOffsets() (offsets []int64) {
	n := (d.Bytes + sampleBytes - 1) / sampleBytes
	stride := (n + spreadSamples - 1) / spreadSamples
	for i := int64(0); i < n; {
		offsets = append(offsets, i*sampleBytes)
		if i++; i >= endSamples && i < n-endSamples {
			i = min((i+stride-1)/stride*stride, n-endSamples)
		}
	}
	return offsets
}

// Content describes what the device holds, or returns "" if it is blank.
func (d *Device) Content() (string, error) {
	buf := make([]byte, sampleBytes)
	for _, at := range d.sampleOffsets() {
		b := buf[:min(sampleBytes, d.Bytes-at)]
		if _, err := d.ReadAt(b, at); err != nil {
			return "", err
		}
		if bytes.Count(b, []byte{0}) == len(b) {
			continue
		}
		for _, s := range signatures {
			if at == 0 && bytes.HasPrefix(buf[s.offset:], []byte(s.magic)) {
				return s.name, nil
			}
		}
		return fmt.Sprint("other data at byte ", at+int64(len(b)-len(bytes.TrimLeft(b, "\x00")))), nil
	}
	return "", nil
}

// HasSignature reports whether the device begins like a known file system, volume or partition table.
// An unreadable signature counts as none.
func (d *Device) HasSignature() bool {
	for _, s := range signatures[1:] { // the first is an OSD's
		b := make([]byte, len(s.magic))
		if _, err := d.ReadAt(b, int64(s.offset)); err == nil && string(b) == s.magic {
			return true
		}
	}
	return false
}

// Wipe zeroes all that Content reads. It is no secure erase.
func (d *Device) Wipe() error {
	zeros := make([]byte, sampleBytes)
	for _, at := range d.sampleOffsets() {
		if _, err := d.WriteAt(zeros[:min(sampleBytes, d.Bytes-at)], at); err != nil {
			return err
		}
	}
	return d.Sync()
}
