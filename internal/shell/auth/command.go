package auth

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/shell/auth/keyring"
	"github.com/capstan-fs/capstan/wire"
)

// Entry is a key or a join token in `capstan auth ls`.
type Entry struct {
	Name       string    `json:"name"`
	Role       string    `json:"role"` // of a token: join or join-client
	Path       string    `json:"path"`
	ReadOnly   bool      `json:"ro"`
	RootSquash bool      `json:"root_squash"`
	Snapshots  bool      `json:"snapshots,omitempty"`
	Created    time.Time `json:"created"`
	Expires    time.Time `json:"expires,omitzero"` // of a token
}

// commandReply has the fields that its command needs.
type commandReply struct {
	Issued   Issued               `json:"issued,omitzero"`
	Mons     []clustermap.MonInfo `json:"mons"`
	Optional bool                 `json:"optional"` // keys are not required yet
	Entries  []Entry              `json:"entries,omitempty"`
	More     bool                 `json:"more,omitempty"`    // Entries are one page
	Private  []byte               `json:"private,omitempty"` // of a shared key
	CA       CAStatus             `json:"ca,omitzero"`
	Removal  Removal              `json:"removal,omitzero"`
	Progress Progress             `json:"progress,omitzero"`
}

// Command runs the words after "auth" of a monitor command, as Admin sends them, and returns JSON.
// The words hold no secret. caller is nil on a plain connection.
func (a *Authority) Command(caller *wire.Identity, words []string) ([]byte, error) {
	if caller != nil && caller.Role == wire.RoleClient {
		return nil, fmt.Errorf("key %q is a client key and cannot manage keys", caller.Name)
	}
	a.editing.Lock()
	defer a.editing.Unlock()
	is := func(verb string, args int) bool { return len(words) == 1+args && words[0] == verb }
	reply := commandReply{Mons: a.mon.Mons()}
	var err error
	switch {
	case is("enable", 0):
		err = a.enable()
	case a.mon.Ring() == nil:
		err = keyring.ErrOpen
	case is("ls", 0):
		reply.Entries = entries(slices.Collect(a.mon.Ring().Keys()), a.mon.Ring().Tokens, a.cfg.Now())
	case is("search", 3):
		reply.Entries, reply.More = a.search(KeyFilter{words[1], words[2]}, words[3])
	case is("ca", 0):
		reply.CA = caStatus(a.mon.Ring())
	case is("ca-dependents", 0):
		monitors, others := a.dependents(a.mon.Ring())
		reply.Progress.Dependents = append(monitors, others...)
	case is("replace-ca", 0):
		err = a.beginReplacement()
		reply.CA = caStatus(a.mon.Ring())
	case is("retire-ca", 1), is("retire-ca-force", 1):
		reply.Progress, err = a.finishReplacement(words[1], words[0] == "retire-ca-force")
	case is("check-removal", 1):
		server, _ := a.mon.Server(words[1])
		reply.Removal, err = a.PlanRemoval(caller, server)
	case is("create", 3), is("create-host", 3):
		reply.Issued, err = a.create(words[1], words[2], words[3], words[0] == "create-host")
	case is("shared", 2), is("reserve", 2):
		reply.Issued, reply.Private, err = a.shared(caller, words[1], words[2], words[0] == "shared")
	case is("token", 3):
		reply.Issued.CA, err = a.mon.Ring().NewestCert(), a.addToken(caller, words[1], words[2], words[3])
	case is("revoke", 1):
		err = a.revoke(caller, words[1])
	case is("require", 0), is("require-force", 0):
		err = a.require(caller, words[0] == "require-force")
	default:
		err = fmt.Errorf("unknown command: auth %.100q", strings.Join(words, " "))
	}
	if err != nil {
		return nil, err
	}
	reply.Optional = !a.mon.Ring().Required
	return json.Marshal(reply)
}

func entries(keys []keyring.Key, tokens []keyring.Token, now time.Time) []Entry {
	at := func(micros int64) time.Time { return time.UnixMicro(micros).UTC().Truncate(time.Second) }
	var list []Entry
	for _, k := range keys {
		id := k.Identity
		list = append(list, Entry{Name: id.Name, Role: id.Role.String(), Path: cmp.Or(id.Path, "/"),
			ReadOnly: id.ReadOnly, RootSquash: id.RootSquash, Snapshots: id.Snapshots, Created: at(k.Created)})
	}
	slices.SortFunc(list, func(a, b Entry) int { return strings.Compare(a.Name, b.Name) })
	for _, t := range tokens {
		e := Entry{Name: t.Name(), Role: "join", Path: "/", Created: at(t.Created), Expires: at(t.Expires)}
		if t.ClientOnly {
			e.Role = "join-client"
		}
		if t.Expires > now.UnixMicro() {
			list = append(list, e)
		}
	}
	return list
}

func (a *Authority) enable() error {
	if a.mon.Ring() != nil {
		return nil
	}
	ring, err := newRing(a.cfg.Cluster, false)
	if err != nil {
		return err
	}
	return a.commit(keyring.Edit{Init: ring.Record()})
}

func (a *Authority) create(name, attributes, publicHex string, forHost bool) (Issued, error) {
	id, err := parseIdentity(name, attributes)
	if err != nil {
		return Issued{}, err
	}
	public, err := hex.DecodeString(publicHex)
	if err != nil {
		return Issued{}, fmt.Errorf("public key: %w", err)
	}
	if forHost {
		return a.addHostKey(id, public)
	}
	return a.addKey(*id, public)
}

func (a *Authority) addToken(caller *wire.Identity, scope, ttlText, hashHex string) error {
	ttl, err := time.ParseDuration(ttlText)
	if err != nil {
		return err
	}
	hash, err := hex.DecodeString(hashHex)
	if err != nil || len(hash) != sha256.Size {
		return errors.New("the token's hash is not a SHA-256 in hexadecimal")
	}
	record, err := tokenRecord([sha256.Size]byte(hash), a.cfg.Now(), ttl, scope != "any")
	if err != nil {
		return err
	}
	record.CA = a.mon.Ring().Newest()
	if caller != nil && a.mon.Finalized() {
		record.Creator = caller.Key
	}
	return a.commit(keyring.Edit{AddToken: record})
}

// revoke keeps the caller's key, so that somebody can always administer, and the keys of running
// monitors, so that the quorum survives.
func (a *Authority) revoke(caller *wire.Identity, name string) error {
	k, found := a.mon.Ring().ByName(name)
	if !found && (a.mon.Ring().WentWithServer(name) || slices.Contains(a.departed, name)) {
		return nil // scripts for version 0.2.0 revoke a server's keys after they have removed it
	}
	if found && caller != nil && caller.Key == k.Identity.Key {
		return fmt.Errorf("key %q cannot revoke itself: use another one, from `capstan auth create NAME --role admin --out FILE`", name)
	}
	if found && k.Identity.Role == wire.RoleDaemon {
		for mon, id := range a.mon.MonitorKeys() {
			if id != nil && id.Key == k.Identity.Key {
				return fmt.Errorf("mon.%s runs with key %q: stop that server, or remove the monitor with `capstan mon rm`, first", mon, name)
			}
		}
	}
	return a.commit(keyring.Edit{Revoke: name})
}

// require closes a cluster that is being secured.
func (a *Authority) require(caller *wire.Identity, force bool) error {
	if a.mon.Ring().Required {
		return nil
	}
	const remedy = "run `capstan auth enable` on each host, then restart its daemons and mounts"
	var plain []string
	for mon, id := range a.mon.MonitorKeys() {
		if id == nil {
			plain = append(plain, "mon."+mon)
		}
	}
	if !force {
		plain = append(plain, a.mon.PlainPeers()...)
	}
	slices.Sort(plain)
	switch {
	case len(plain) > 0:
		return fmt.Errorf("still connected without a key: %.2000s; %s", strings.Join(plain, ", "), remedy)
	case caller == nil:
		return errors.New("this configuration has no key: " + remedy)
	}
	return a.commit(keyring.Edit{Require: true})
}
