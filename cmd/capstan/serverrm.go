package main

import (
	"encoding/json"
	"io"
	"strings"

	"github.com/capstan-fs/capstan/internal/shell/auth"
)

// printRemoval says what `server rm` has done, and which credential is still valid.
func printRemoval(out io.Writer, v json.RawMessage) error {
	var reply struct {
		Done string
		auth.Removal
	}
	if err := json.Unmarshal(v, &reply); err != nil {
		return err
	}
	text := strings.TrimPrefix(reply.Done, "remove ") + " is removed" + describeRemoval(reply.Removal)
	if reply.Revoked == nil { // the monitors are of version 0.2.0
		text += "; its keys work until `capstan auth revoke`"
	}
	_, err := io.WriteString(out, text+"\n")
	return err
}

// describeRemoval returns lines to append to a message.
func describeRemoval(r auth.Removal) (text string) {
	if len(r.Revoked) > 0 {
		text += "\nrevoked " + strings.Join(r.Revoked, ", ")
	}
	if r.HoldsCA {
		text += "\nits former monitor's disk holds the CA's private key: run `capstan auth replace-ca`"
	}
	return text
}
