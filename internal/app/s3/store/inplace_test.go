package store

import (
	"errors"
	"os"
	"testing"
)

// A write in place keeps the inode, so the rank must compare the contents too (GW3).
func TestConditionFailsAfterAWriteInPlace(t *testing.T) {
	for name, x := range map[string]struct {
		lastCheck int // the change follows this evaluation of the condition
		change    func(fixture, Condition) error
	}{
		"put":    {2, func(f fixture, cond Condition) error { return f.putBody(owner, "key", bodyOf("gateway"), cond) }},
		"delete": {1, func(f fixture, cond Condition) error { return f.deleteIf(owner, "key", cond) }},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.must(f.put(owner, "key", "first"))
			file, err := os.OpenFile(f.path("key"), os.O_WRONLY, 0)
			f.must(err)
			defer func() { f.must(file.Close()) }()
			checks, matches := 0, ifETag(md5Of("first"))
			err = x.change(f, func(o *Object) error {
				checks++
				if checks != x.lastCheck {
					return matches(o)
				}
				_, err := file.WriteString("mount")
				return errors.Join(err, matches(o))
			})
			f.fails("the change", err, errCondition)
			f.holds("key", "mount")
			if checks != x.lastCheck+1 {
				t.Errorf("the condition was evaluated %d times, so the write did not follow its last success", checks)
			}
			f.must(x.change(f, ifETag(f.holds("key", "mount").ETag)))
		})
	}
}
