package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/internal/app/cluster/encryption"
	"github.com/capstan-fs/capstan/internal/shell/adminc"
)

// Encryption is what `capstan encryption status` shows.
type Encryption struct {
	Places  []Place  `json:"places"`
	Sources []Source `json:"sources"`
	Unknown []string `json:"unknown"` // why daemons or servers are missing
}

// Place is a directory or disk of a host.
type Place struct {
	Host string `json:"host"`
	encryption.PlaceReport
}

// Source is what a host gets from --secret-from.
type Source struct {
	Host    string   `json:"host"`
	Secrets []string `json:"secrets"`           // fingerprints
	Problem string   `json:"problem,omitempty"` // why some place would not open at the next start
	Exposed string   `json:"exposed,omitempty"` // the secret's file, if it lies on a disk that it protects
}

// EncryptionOf merges the reports of daemons. Those of one host repeat its configuration and source.
func EncryptionOf(answers []adminc.Answer[encryption.Report]) *Encryption {
	e := &Encryption{Places: []Place{}, Sources: []Source{}, Unknown: []string{}}
	for _, a := range answers {
		switch {
		case adminc.LacksCommand(a.Err):
			old := encryption.PlaceReport{Holds: a.Daemon, Path: "(older release)", Method: encryption.None}
			e.Places = append(e.Places, Place{Host: "?", PlaceReport: old})
		case a.Err != nil:
			e.Unknown = append(e.Unknown, a.Err.Error())
		default:
			e.add(a.Value)
		}
	}
	slices.SortStableFunc(e.Places, func(a, b Place) int { return cmp.Or(cmp.Compare(a.Host, b.Host), cmp.Compare(a.Holds, b.Holds)) })
	e.Places = slices.CompactFunc(e.Places, func(a, b Place) bool { return a.key() == b.key() })
	slices.SortFunc(e.Sources, func(a, b Source) int { return cmp.Compare(a.key(), b.key()) })
	e.Sources = slices.CompactFunc(e.Sources, func(a, b Source) bool { return a.key() == b.key() })
	return e
}

func (p Place) key() [5]string {
	return [...]string{p.Host, p.Holds, p.Path, string(p.Method), p.Secret}
}

func (s Source) key() string {
	return fmt.Sprintf("%q", []any{s.Host, s.Secrets, s.Problem, s.Exposed})
}

func (e *Encryption) add(r encryption.Report) {
	source := Source{Host: r.Host, Secrets: append([]string{}, r.Secrets...), Problem: r.Problem, Exposed: r.Exposed}
	for _, p := range r.Places {
		e.Places = append(e.Places, Place{r.Host, p})
		if p.Secret != "" && len(r.Secrets) > 0 && !slices.Contains(r.Secrets, p.Secret) {
			source.Problem = "its source lacks the secret " + p.Secret
		}
		source.Problem = cmp.Or(source.Problem, p.Problem)
	}
	if r.HasSource {
		e.Sources = append(e.Sources, source)
	}
}

// Plain lists the places that are not encrypted.
func (e *Encryption) Plain() []Place {
	return slices.DeleteFunc(slices.Clone(e.Places), func(p Place) bool { return !p.IsPlain() })
}

// EncryptedPlaces counts the directories and disks of the daemons that answer.
type EncryptedPlaces struct {
	Encrypted int `json:"encrypted"`
	Total     int `json:"total"`
}

func (e *Encryption) count() *EncryptedPlaces {
	if len(e.Sources) == 0 {
		return nil
	}
	return &EncryptedPlaces{Encrypted: len(e.Places) - len(e.Plain()), Total: len(e.Places)}
}

// Secrets lists the fingerprints of the secrets that places need, or that sources would use for new ones.
func (e *Encryption) Secrets() (fingerprints []string) {
	for _, p := range e.Places {
		if p.Secret != "" {
			fingerprints = append(fingerprints, p.Secret)
		}
	}
	for _, s := range e.Sources {
		fingerprints = append(fingerprints, s.Secrets[:min(1, len(s.Secrets))]...)
	}
	slices.Sort(fingerprints)
	return slices.Compact(fingerprints)
}

// Warnings is empty for a cluster in which no daemon has a secret.
func (e *Encryption) Warnings() (out []Warning) {
	if len(e.Sources) == 0 {
		return nil
	}
	if plain := e.Plain(); len(plain) > 0 {
		p := plain[0]
		out = append(out, warn("NOT_ENCRYPTED", "cluster", "", "%d of %d places are not encrypted, such as %s in %s on %s",
			len(plain), len(e.Places), p.Holds, p.Path, p.Host))
	}
	if secrets := e.Secrets(); len(secrets) > 1 {
		out = append(out, warn("SECRET_ROTATING", "cluster", "", "%d secrets are in use: %s", len(secrets), strings.Join(secrets, ", ")))
	}
	for _, s := range e.Sources {
		if s.Problem != "" {
			out = append(out, warn("SECRET_UNUSABLE", s.Host, "", "%s would not start again: %s", s.Host, s.Problem))
		}
		if s.Exposed != "" {
			out = append(out, warn("SECRET_EXPOSED", s.Host, "", "the secret's file %s on %s lies on a disk that it protects", s.Exposed, s.Host))
		}
	}
	slices.SortStableFunc(out, func(a, b Warning) int { return cmp.Compare(a.Code+a.Subject, b.Code+b.Subject) })
	return slices.CompactFunc(out, func(a, b Warning) bool { return a.Code == b.Code && a.Subject == b.Subject })
}
