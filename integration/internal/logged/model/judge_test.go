package model

import (
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

// parse reads calls such as "write a 0 text; fsync a FAILS". A call that begins with "other" is
// another user's, and "_" in data is a zero.
func parse(t *testing.T, script string) (log []Call) {
	for line := range strings.SplitSeq(script, ";") {
		var c Call
		line, failed := strings.CutSuffix(strings.TrimSpace(line), " FAILS")
		if failed {
			c.Err = syscall.EIO
		}
		line, other := strings.CutPrefix(line, "other ")
		if other {
			c.User = 1
		}
		words := append(strings.Fields(line), "", "")
		c.Path = "d/" + words[1]
		switch c.Op = Op(words[0]); c.Op {
		case "copy":
			c.Op, c.CopyOf, c.Path = Create, c.Path, "d/"+words[2]
		case "fsyncdir":
			c.Op, c.Path = FsyncDir, "d"
		case "sync":
			c.Op = SyncUser
		case "syncall":
			c.Op = SyncAll
		case Rename:
			c.To = "d/" + words[2]
		case Read:
			c.Data = data(words[2])
		case Write:
			offset, err := strconv.Atoi(words[2])
			if err != nil {
				t.Fatal(err)
			}
			c.Offset, c.Data = offset, data(words[3])
		default:
		}
		log = append(log, c)
	}
	return log
}

func data(text string) []byte { return []byte(strings.ReplaceAll(text, "_", "\x00")) }

func TestJudge(t *testing.T) {
	const (
		written  = "create a; write a 0 abc; "
		synced   = written + "sync; "
		replaced = synced + "create t; write t 0 new; fsync t; rename t a; "
		copied   = synced + "copy a b; write b 0 xy; "
	)
	for _, test := range []struct {
		name, log, files, listed string
		reporter                 Reporter
		returned                 bool
		want                     []Grade
	}{
		{name: "nothing is lost", log: written + "write a 1 XYZ; rename a b; sync", files: "b=aXYZ"},
		{name: "lost data is listed", log: written + "close a", files: "a=", listed: "d/a"},
		{name: "lost data is not listed", log: written + "close a", files: "a=ab", listed: "d/b", want: []Grade{Unlisted}},
		{name: "a loss is listed by an earlier name", log: written + "rename a b", files: "b=", listed: "d/a"},
		{name: "a lost deletion is not listed", log: synced + "unlink a", files: "a=abc", want: []Grade{Unlisted}},
		{name: "a failed write has partly happened", log: synced + "write a 2 XYZ FAILS; sync", files: "a=abXY"},
		{name: "a failed rename has happened", log: synced + "rename a b FAILS; sync", files: "b=abc"},

		{name: "fsync vouches for data", log: written + "fsync a", files: "a=", listed: "d/a", want: []Grade{BrokenSync}},
		{name: "fsync vouches for the file", log: written + "fsync a", listed: "d/a", want: []Grade{BrokenSync}},
		{name: "fsync does not vouch for later data", log: written + "fsync a; write a 3 d", files: "a=abc", listed: "d/a"},
		{name: "fsync does not vouch for a rename", log: written + "rename a b; fsync b", files: "a=abc", listed: "d/a"},
		{name: "fsync reports a loss once", log: written + "fsync a FAILS; write a 3 d; fsync a", files: "a=___d", listed: "d/a"},
		{name: "a reported loss must be listed", log: written + "fsync a FAILS", files: "a=", want: []Grade{Unlisted}},
		{name: "a directory's error is not the file's", log: written + "fsyncdir FAILS; fsync a", files: "a=", listed: "d/a",
			want: []Grade{BrokenSync}},
		{name: "a directory vouches for a rename", log: replaced + "fsyncdir", files: "a=abc t=new", listed: "d/t",
			want: []Grade{BrokenSync, BrokenSync}},
		{name: "a directory reports a loss once", log: replaced + "fsyncdir FAILS; fsyncdir", files: "a=abc t=new", listed: "d/t"},
		{name: "a directory does not vouch for data", log: written + "fsyncdir", files: "a=", listed: "d/a"},
		{name: "half of a rename", log: replaced + "close a", files: "a=abc", listed: "d/t", want: []Grade{BrokenSync}},
		{name: "sync vouches after any error", log: written + "fsync a FAILS; sync FAILS; sync", files: "a=", listed: "d/a",
			want: []Grade{BrokenSync}},
		{name: "sync does not vouch for other users", log: written + "other sync", files: "a=", listed: "d/a"},
		{name: "root's sync does", log: written + "other syncall", files: "a=", listed: "d/a", want: []Grade{BrokenSync}},
		{name: "sync vouches for a truncation", log: synced + "truncate a; sync", files: "a=abc", listed: "d/a", want: []Grade{BrokenSync}},

		{name: "a return withholds a deletion", log: synced + "unlink a; sync", files: "a=abc", listed: "d/a", returned: true},
		{name: "a withheld deletion is not listed", log: synced + "unlink a; sync", files: "a=abc", returned: true, want: []Grade{BrokenSync}},
		{name: "a return withholds no data", log: synced + "write a 3 d; sync", files: "a=abc", listed: "d/a", returned: true,
			want: []Grade{BrokenSync}},

		{name: "a read returns zeros", log: synced + "read a ___", files: "a=abc", listed: "d/a", want: []Grade{Invented}},
		{name: "a read has a hole in synced data", log: synced + "read a a_c", files: "a=abc", want: []Grade{BrokenSync}},
		{name: "a read ends early", log: synced + "read a ab", files: "a=abc", want: []Grade{BrokenSync}},
		{name: "a read fails", log: synced + "read a FAILS", files: "a=abc"},
		{name: "a lost write leaves zeros", log: written + "close a", files: "a=___", listed: "d/a", want: []Grade{Invented}},
		{name: "a file mixes two files", log: replaced + "close a", files: "a=nbc", listed: "d/a d/t", want: []Grade{Invented, BrokenSync}},
		{name: "nobody made the file", log: synced + "close a", files: "a=abc b=", want: []Grade{Invented}},

		{name: "the copy is left", log: copied + "unlink a", files: "b=xy"},
		{name: "the original is left", log: copied + "unlink a", files: "a=abc", listed: "d/a d/b"},
		{name: "a deletion leaves neither", log: copied + "unlink a", files: "b=x", listed: "d/b", want: []Grade{Destroyed}},
		{name: "a truncation leaves neither", log: copied + "truncate a", files: "a=", listed: "d/b", want: []Grade{Destroyed}},

		{name: "a mount must name the file", log: written + "close a", listed: "d", want: []Grade{Unlisted}},
		{name: "a rank names the directory", log: written + "close a", listed: "d", reporter: Rank},
		{name: "a rank names nothing", log: written + "close a", reporter: Rank, want: []Grade{Unlisted}},
		{name: "a new rank knows no lost names", log: written + "close a", reporter: NewRank},
		{name: "a rank names the directory of a truncation", log: synced + "truncate a", files: "a=abc", listed: "d", reporter: Rank},
		{name: "a rank must not overlook a truncation", log: synced + "truncate a", files: "a=abc", reporter: Rank,
			want: []Grade{Unlisted}},
		{name: "a new rank knows no lost truncation", log: synced + "truncate a", files: "a=abc", reporter: NewRank},
		{name: "a new rank must name lost data", log: synced + "write a 3 d", files: "a=abc", listed: "d", reporter: NewRank,
			want: []Grade{Unlisted}},
	} {
		t.Run(test.name, func(t *testing.T) {
			outcome := Outcome{Files: map[string][]byte{}, Listed: strings.Fields(test.listed), Reporter: test.reporter, Returned: test.returned}
			for file := range strings.FieldsSeq(test.files) {
				name, text, _ := strings.Cut(file, "=")
				outcome.Files["d/"+name] = data(text)
			}
			findings := Judge(parse(t, test.log), outcome).Findings
			if !slices.EqualFunc(findings, test.want, func(f Finding, want Grade) bool { return f.Grade == want }) {
				t.Errorf("found %q, want %q", findings, test.want)
			}
		})
	}
}

func TestVerdictCountsWhatWasTested(t *testing.T) {
	log := parse(t, "create a; write a 0 abc; fsync a; create b")
	v := Judge(log, Outcome{Files: map[string][]byte{"d/a": data("abc")}, Listed: []string{"d/b"}})
	if v.Vouched != 2 || v.Listed != 1 {
		t.Errorf("%+v, want 2 vouched changes and 1 listed loss", v)
	}
}
