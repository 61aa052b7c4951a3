package inlinestate

import "testing"

func TestWhichFilesGoInline(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*Candidate)
		want   bool
	}{
		{"new, small and closed", func(*Candidate) {}, true},
		{"as large as the limit", func(c *Candidate) { c.Size = 4096 }, true},
		{"larger", func(c *Candidate) { c.Size = 4097 }, false},
		{"not permitted", func(c *Candidate) { c.Limit = 0 }, false},
		{"sparse", func(c *Candidate) { c.Sparse = true }, false},
		{"deleted", func(c *Candidate) { c.Deleted = true }, false},
		{"without its caps", func(c *Candidate) { c.HasCaps = false }, false},
		{"with no size to flush", func(c *Candidate) { c.SizeFlushable = false }, false},
		{"still open", func(c *Candidate) { c.OpenForWriting = true }, false},
		{"open, at an fsync", func(c *Candidate) { c.OpenForWriting, c.Syncing = true, true }, true},
		{"mapped, at an fsync", func(c *Candidate) { c.MayBeMapped, c.Syncing = true, true }, false},
		{"beside a write, at an fsync", func(c *Candidate) { c.Changing, c.Syncing = true, true }, false},
	} {
		file := Candidate{Size: 100, Limit: 4096, HasCaps: true, SizeFlushable: true}
		c.change(&file)
		if got := file.GoesInline(); got != c.want {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
	}
}
