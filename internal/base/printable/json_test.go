package printable

import (
	"encoding/json"
	"testing"
)

func TestJSONIsSafeAndMeansTheSame(t *testing.T) {
	const name = "é\x1b\x7f\u009b\u202e\\u009b"
	encoded, err := json.Marshal(name)
	if err != nil {
		t.Fatal(err)
	}
	var decoded string
	safe := JSON(encoded)
	if err := json.Unmarshal(safe, &decoded); err != nil || decoded != name || Escape(string(safe)) != string(safe) {
		t.Errorf("%q decodes to %q, %v", safe, decoded, err)
	}
}
