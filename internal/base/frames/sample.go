package frames

const (
	// MinObjectBytes is the usual size below which objects stay replicated.
	MinObjectBytes = 128 << 10

	// LeastSaving is the part that compression must save. It equals the part of an object that may be
	// overwritten without a new encoding, so both together stay within the plain size (CP4).
	LeastSaving = 8

	samples     = 4
	sampleBytes = 16 << 10
)

// Promising compresses a few samples that are spread over data of some size, and reports whether
// they save enough. It stops as soon as they have. Read fills dst with the bytes at an offset.
func Promising(size uint64, read func(off uint64, dst []byte) error) (bool, error) {
	c, _ := compressors.Get().(*compressor)
	defer compressors.Put(c)
	stride := size / samples
	sample := make([]byte, min(stride, sampleBytes))
	wanted := max(samples*len(sample)/LeastSaving, 1)
	for i := uint64(0); i < samples && wanted > 0 && len(sample) > 0; i++ {
		middle := i*stride + (stride-uint64(len(sample)))/2
		if err := read(middle, sample); err != nil {
			return false, err
		}
		wanted -= len(sample) - len(c.shortest(sample))
	}
	return wanted <= 0, nil
}

// PromisingBytes is Promising for data in memory.
func PromisingBytes(data []byte) bool {
	promising, _ := Promising(uint64(len(data)), func(off uint64, dst []byte) error {
		copy(dst, data[off:])
		return nil // so there is no error
	})
	return promising
}
