package pagebase

import "iter"

// Changes are the bytes of written-back pages that have to reach the file.
type Changes struct {
	data []byte
	base []byte // equal to data where a byte must be left alone; nil: nowhere
}

// Changes compares pages that the kernel writes back at off with their bases. A page whose base is
// current, or that has none, counts whole.
func (f *File[T]) Changes(off uint64, data []byte, now Epoch) Changes {
	c := Changes{data: data}
	for at, part := range Split(off, data) {
		p := f.find(at)
		if p == nil || p.current(now) {
			continue
		}
		if c.base == nil {
			c.base = make([]byte, len(data))
			for i, b := range data {
				c.base[i] = ^b
			}
		}
		copy(c.base[at-off:], p.data[at%PageSize:][:len(part)])
	}
	return c
}

// Whole reports whether no page had to be compared.
func (c Changes) Whole() bool { return c.base == nil }

// Runs yields each run of changed bytes with its offset in the data.
func (c Changes) Runs() iter.Seq2[uint64, []byte] {
	return func(yield func(uint64, []byte) bool) {
		if c.Whole() {
			yield(0, c.data)
			return
		}
		for i := 0; i < len(c.data); i++ {
			start := i
			for i < len(c.data) && c.data[i] != c.base[i] {
				i++
			}
			if i > start && !yield(uint64(start), c.data[start:i]) {
				return
			}
		}
	}
}

// AtMost reports whether there are no more than n runs.
func (c Changes) AtMost(n int) bool {
	for range c.Runs() {
		if n--; n < 0 {
			return false
		}
	}
	return true
}

// Over returns the changes laid over what the file holds in their place. Content may be short.
func (c Changes) Over(content []byte) []byte {
	merged := make([]byte, len(c.data))
	copy(merged, content)
	for at, run := range c.Runs() {
		copy(merged[at:], run)
	}
	return merged
}
