package tracecheck

import (
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
)

// trace turns steps into a complete trace, in which step i is on line i+1. A step is "LOCK FROM TO",
// "set LOCK TO" or "KIND CLIENT [CAPS [SEQ]]", followed by any fields as "key=value".
func trace(t testing.TB, steps string) string {
	text, n := `{"kind":"begin","version":1,"daemon":"mds.a"}`+"\n", 0
	for step := range strings.SplitSeq(steps, ";") {
		fields := map[string]any{"seq": n, "ino": "0x1", "daemon": "mds.a"}
		var words []string
		for word := range strings.FieldsSeq(step) {
			if key, value, named := strings.Cut(word, "="); named {
				fields[key] = value
			} else {
				words = append(words, word)
			}
		}
		keys := []string{"kind", "client", "caps", "cap_seq"}
		if words[0] == "set" {
			keys = []string{"kind", "lock", "to"}
		} else if words[0][0] == 'i' || words[0] == "dn" {
			keys, fields["kind"] = []string{"lock", "from", "to"}, "lock"
		}
		for i, word := range words {
			fields[keys[i]] = word
			if i == 3 {
				fields[keys[i]] = json.Number(word)
			}
		}
		line, err := json.Marshal(fields)
		if err != nil {
			t.Fatal(err)
		}
		text += string(line) + "\n"
		n++
	}
	return text + `{"kind":"end","events":` + strconv.Itoa(n) + `,"dropped":0}` + "\n"
}

const (
	reading = "reply c1 pFscr 1; ifile sync sync>mix; revoke c1 pFr 2;"
	legal   = reading + "update c1 pFr 2; ifile sync>mix mix; grant c1 pFrwa 3; reply c2 pFrwa 1"
)

func TestLegalSteps(t *testing.T) {
	for name, steps := range map[string]string{
		"a gather":                   legal,
		"a release ends a gather":    reading + "release c1; ifile sync>mix mix",
		"silence ends a gather":      reading + "seize c1 pFr; ifile sync>mix mix",
		"an export ends a cap":       "reply c1 pFsxcrwb 1; drop c1; reply c2 pFscr 1",
		"an answer crosses a reply":  reading + "reply c1 pFr 3; update c1 pFr 2; ifile sync>mix mix",
		"a reply before the revoke":  "reply c1 pFscr 1; ifile sync sync>mix; reply c1 pFscr 2",
		"caps from before the trace": "ifile excl excl>sync; range c1 pFsxcrwb 9",
		"an xlock":                   "iauth lock lock>xlock; iauth lock>xlock prexlock; iauth prexlock xlock; iauth xlock lock",
		"a replica":                  "set ifile mix role=replica; ifile mix mix>lock role=replica; ifile mix>lock lock role=replica",
		"both locks of a directory":  "ifile sync sync>lock; ifile sync sync>mix role=auth",
		"an inode is loaded again":   "ifile sync>mix mix; ifile sync sync>lock",
		"an asynchronous create":     "ifile lock>sync sync; set ifile excl; reply c1 pFsxcrwb 1; ifile excl excl>sync",
		"names that are not UTF-8":   "dn sync sync>lock name=\xff; dn sync sync>lock name=\xfe",
	} {
		if sum, err := Check(strings.NewReader(trace(t, steps))); err != nil || sum.Events != strings.Count(steps, ";")+1 {
			t.Errorf("%s: %+v, %v", name, sum, err)
		}
	}
}

// In each case the last step is the first illegal one.
func TestIllegalSteps(t *testing.T) {
	for steps, want := range map[string]string{
		"ifile sync excl":                                              "mds.a, inode 0x1, ifile in sync: it moves to excl, but the table leads only to [sync>lock sync>mix sync>excl]",
		"ifile mix>lock lock":                                          "leads only to [mix>lock2]",
		"ifile sync sync>excl role=replica":                            "directory 0x1 (replica), ifile in sync",
		"ifile sync>mix sync>mix_acked role=auth":                      "leads only to [mix]",
		"iauth sync sync>mix":                                          `no state "sync>mix"`,
		"iauth mix sync":                                               `no state "mix"`,
		"iwhat sync lock":                                              "no such lock",
		"set ifile xlock":                                              "only a stable state",
		"dn sync sync>lock name=f; dn lock lock>xlock name=f":          `dentry "f" in 0x1, dn in lock: line 2 left the lock in sync>lock`,
		"ifile sync sync>mix; ifile sync sync>lock":                    "left the lock in sync>mix",
		legal + "; ifile sync sync>lock":                               "left the lock in mix",
		reading + "ifile sync>mix mix":                                 "while c1 holds Fscr (since line 2); mix allows Frw",
		reading + "update c1 pFcr 2; ifile sync>mix mix":               "c1 holds Fcr",
		reading + "update c1 p 1; ifile sync>mix mix":                  "c1 holds Fscr",
		reading + "update c1 pFr 2; grant c1 pFrw 3":                   "in sync>mix: a grant gives c1 Fw, but sync>mix allows Fr",
		legal + "; reply c3 pFs 1":                                     "in mix: a reply gives c3 Fs",
		"ifile lock>excl excl; grant c1 pFw 1; grant c2 pFr 1":         "c1 holds Fw (since line 3) and c2 holds Fr",
		"reply c1 pFw 1; reply c2 pFc 1":                               "no state allows both",
		"reply c1 pFw 1; ifile sync sync>mix":                          "c1 holds Fw (since line 2), but sync allows Fscr",
		"reply c1 pAs 1; iauth sync sync>lock; iauth sync>lock lock":   "c1 holds As",
		"reply c1 pFw 1; ifile mix mix>lock; ifile mix>lock mix>lock2": "lock allows Fc",
	} {
		_, err := Check(strings.NewReader(trace(t, steps)))
		found, ok := errors.AsType[*Illegal](err)
		if !ok || found.Line != strings.Count(steps, ";")+2 || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v; want %q", steps, err, want)
		}
	}
}

func wantNoVerdict(t *testing.T, text, want string) {
	t.Helper()
	_, err := Check(strings.NewReader(text))
	if _, illegal := errors.AsType[*Illegal](err); illegal || !strings.Contains(fmt.Sprint(err), want) || err == nil {
		t.Errorf("%v; want %q for\n%.1000s", err, want, text)
	}
}

func TestDamagedTracesHaveNoVerdict(t *testing.T) {
	whole := trace(t, legal)
	for n := range len(whole) - 1 {
		wantNoVerdict(t, whole[:n], "")
	}
	for line := range strings.Lines(whole) {
		wantNoVerdict(t, strings.Replace(whole, line, "", 1), "incomplete")
		if !strings.Contains(line, `"end"`) {
			wantNoVerdict(t, strings.Replace(whole, line, line+line, 1), "incomplete")
		}
	}
	for _, c := range []struct{ old, new, want string }{
		{`"dropped":0`, `"dropped":3`, "3 events were dropped"},
		{`"dropped":0`, `"error":"mds.a: EOF"`, "broke off: mds.a: EOF"},
		{`"version":1`, `"version":0`, "version 0"},
		{`"kind":"revoke"`, `"kind":"revoce"`, `line 4 is cut off or is not a trace event: unknown kind "revoce"`},
		{`"caps":"pFscr"`, `"cups":"pFscr"`, "missing"},
		{`"caps":"pFscr"`, `"caps":"pFq"`, "no bit"},
		{`"seq":2`, `"seq":"2"`, "line 4"},
		{`"ino"`, strings.Repeat(" ", MaxLineBytes) + `"ino"`, "line 2 is longer"},
	} {
		wantNoVerdict(t, strings.Replace(whole, c.old, c.new, 1), c.want)
	}
	wantNoVerdict(t, "\n", "empty")
	wantNoVerdict(t, trace(t, "park c1"), "empty")
	wantNoVerdict(t, "null\n", "no kind")
}

func TestIllegalStepIsFoundInAnIncompleteTrace(t *testing.T) {
	lines := strings.SplitAfter(trace(t, legal+"; ifile mix excl"), "\n")
	for _, text := range []string{lines[8], lines[0] + lines[1] + lines[8]} {
		if _, err := Check(strings.NewReader(text)); !strings.Contains(fmt.Sprint(err), "it moves to excl") {
			t.Errorf("%v for\n%s", err, text)
		}
	}
}

func TestTracesMayBeJoinedAndSavedOnWindows(t *testing.T) {
	text := "\ufeff" + strings.ReplaceAll(trace(t, legal)+"\n"+trace(t, legal), "\n", "\r\n")
	if sum, err := Check(strings.NewReader(text)); err != nil || sum.Moves != 4 {
		t.Errorf("%+v, %v", sum, err)
	}
}

func FuzzCheck(f *testing.F) {
	f.Add(trace(f, legal))
	f.Fuzz(func(t *testing.T, text string) {
		if sum, err := Check(strings.NewReader(text)); err == nil && sum.Moves+sum.Caps == 0 {
			t.Error("a trace without steps passed")
		}
	})
}
