package wire

import (
	"bufio"
	"bytes"
	"encoding/hex"
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/internal/testkit/scene"
)

// One file of golden fronts for each conversation.
var conversations = []struct {
	base Type
	file string
}{{BaseCommon, "hello"}, {BaseMon, "mon"}, {BaseOSD, "osd"}, {BaseMDS, "mds"}, {BasePeer, "peer"}}

func fileOf(t Type) string { return "testdata/" + conversations[t>>8].file + ".txt" }

// What one version of the program sent, every later one must read the same way: a frame that
// changes here breaks clusters whose daemons are not all of one build. Then the message needs
// another version byte, and the old golden frame a test of its own.
func TestGoldenFrames(t *testing.T) {
	files := map[string]*bytes.Buffer{}
	var order []string
	for _, e := range examples() {
		f := fileOf(e.msg.WireType())
		if files[f] == nil {
			files[f] = &bytes.Buffer{}
			order = append(order, f)
			fmt.Fprintf(files[f], "# Fronts of messages: version byte and msgpack array. Written by go test ./wire -rewrite.\n")
		}
		fmt.Fprintf(files[f], "\n%#x %s: %s\n", uint16(e.msg.WireType()), strings.TrimPrefix(e.msg.WireType().String(), "wire."), e.name)
		for b := encoded(t, e.msg); len(b) > 0; {
			n := min(48, len(b))
			fmt.Fprintf(files[f], "  %x\n", b[:n])
			b = b[n:]
		}
	}
	for _, f := range order {
		if scene.Rewriting() {
			if err := os.WriteFile(f, files[f].Bytes(), 0o644); err != nil {
				t.Fatal(err)
			}
			continue
		}
		want, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		got, golden := strings.Split(files[f].String(), "\n"), strings.Split(string(want), "\n")
		for i := range max(len(got), len(golden)) {
			if i >= len(got) || i >= len(golden) || got[i] != golden[i] {
				t.Errorf("%s:%d differs; if that is meant, read the diff after go test ./wire -rewrite", f, i+1)
				break
			}
		}
	}
	// And the other way: the stored bytes give the example back.
	read := goldens(t)
	for i, e := range examples() {
		if i >= len(read) {
			t.Fatalf("%d golden frames for %d examples", len(read), len(examples()))
		}
		m, err := Decode(read[i].typ, read[i].front)
		if err != nil {
			t.Errorf("%v %s: %v", e.msg.WireType(), e.name, err)
		} else if !reflect.DeepEqual(m, e.msg) {
			t.Errorf("%v %s: the golden frame reads as %+v", e.msg.WireType(), e.name, m)
		}
	}
}

type golden struct {
	typ   Type
	front []byte
}

// goldens reads the files back, in the order of examples.
func goldens(t testing.TB) (all []golden) {
	for _, c := range conversations {
		text, err := os.ReadFile("testdata/" + c.file + ".txt")
		if err != nil {
			continue // no message of the conversation exists yet
		}
		for s := bufio.NewScanner(bytes.NewReader(text)); s.Scan(); {
			line := s.Text()
			switch {
			case line == "" || line[0] == '#':
			case line[0] == ' ':
				b, err := hex.DecodeString(line[2:])
				if err != nil || len(all) == 0 {
					t.Fatalf("%s: %q: %v", c.file, line, err)
				}
				g := &all[len(all)-1]
				g.front = append(g.front, b...)
			default:
				var n uint16
				if _, err := fmt.Sscanf(line, "%v ", &n); err != nil {
					t.Fatalf("%s: %q: %v", c.file, line, err)
				}
				all = append(all, golden{typ: Type(n)})
			}
		}
	}
	return all
}
