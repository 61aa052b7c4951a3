package churn

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/internal/filetree"
	"github.com/capstan-fs/capstan/integration/internal/site"
	"github.com/capstan-fs/capstan/internal/app/s3/registry"
	"github.com/capstan-fs/capstan/internal/app/s3/store"
)

const gatewayURL = "http://127.0.0.1:9000"

// gateway serves each home as a bucket, on a host that suffers no fault. curl signs the requests.
type gateway struct {
	host *harness.Node
	keys map[int]registry.Key // by uid
}

// startGateway returns nil unless make has built the gateway.
func startGateway(w *world) *gateway {
	if os.Getenv("CAPSTAN_CHURN_S3") == "" {
		return nil
	}
	harness.Need(w.t, "curl")
	g := &gateway{host: w.cluster.Admin, keys: map[int]registry.Key{}}
	for _, h := range w.homes {
		g.host.Must(fmt.Sprintf("capstan s3 bucket add %s /%s", h.name(), h.dir()))
		var key registry.Key
		w.must(json.Unmarshal([]byte(g.host.Must(fmt.Sprintf("capstan s3 key create --json --user %d --groups %[1]d", h.uid))), &key))
		g.keys[h.uid] = key
	}
	g.host.Must("umask 022; capstan s3 serve &")
	site.AwaitSuccess(w.t, g.host, "curl -sSf --noproxy '*' "+gatewayURL+"/_health")
	return g
}

// response is that of the gateway.
type response struct{ status, etag, body string }

func (r response) ok() bool { return strings.HasPrefix(r.status, "2") }

func (r response) has(codes ...string) bool {
	return slices.ContainsFunc(codes, func(code string) bool { return strings.Contains(r.body, "<Code>"+code+"<") })
}

// request sends one as the caller. The query in target must be sorted, and header may be empty.
func (t *turn) request(method, target, header string, body []byte) (r response, err error) {
	end := t.history.begin(fmt.Sprintf("%s: %d: %s %s %s, %d bytes", t.op, t.uid, method, target, header, len(body)))
	defer func() { end(r.status + " " + r.etag) }()
	key, file := t.gateway.keys[t.uid], filepath.Join(t.gateway.host.Dir, t.home.name())
	if err := errors.Join(os.WriteFile(file+".in", body, 0o600), os.WriteFile(file+".out", nil, 0o600)); err != nil {
		return r, err
	}
	out, err := t.gateway.host.Run(fmt.Sprintf("curl -sS --noproxy '*' --aws-sigv4 aws:amz:us-east-1:s3 -u %s:%s -X %s -H '%s' "+
		"-H 'X-Amz-Content-Sha256: UNSIGNED-PAYLOAD' --data-binary @%s.in -o %[5]s.out -w '%%{http_code} %%header{etag}' '%s/%s/%s'",
		key.ID, key.Secret, method, cmp.Or(header, "Accept: */*"), file, gatewayURL, t.home.name(), target))
	if err != nil {
		return r, fmt.Errorf("curl: %w: %s", err, out)
	}
	r.status, r.etag, _ = strings.Cut(strings.TrimSpace(out), " ")
	data, err := os.ReadFile(file + ".out")
	r.body = string(data)
	return r, err
}

var uploadID = regexp.MustCompile(`<UploadId>(\w+)<`)

// sendInParts leaves nothing behind if a request fails.
func (t *turn) sendInParts(name, header string, data []byte) (response, error) {
	r, err := t.request("POST", name+"?uploads=", "", nil)
	if err != nil || !r.ok() {
		return r, err
	}
	id, parts := "uploadId="+uploadID.FindStringSubmatch(r.body)[1], ""
	for i, part := range slices.Collect(slices.Chunk(data, store.MinPartBytes)) {
		if err == nil && r.ok() {
			r, err = t.request("PUT", fmt.Sprintf("%s?partNumber=%d&%s", name, i+1, id), "", part)
			parts += fmt.Sprintf("<Part><PartNumber>%d</PartNumber><ETag>%s</ETag></Part>", i+1, r.etag)
		}
	}
	if err == nil && r.ok() {
		r, err = t.request("POST", name+"?"+id, header, []byte("<CompleteMultipartUpload>"+parts+"</CompleteMultipartUpload>"))
	}
	if err == nil && !r.ok() {
		_, err = t.request("DELETE", name+"?"+id, "", nil)
	}
	return r, err
}

// s3Upload creates or replaces a file. One too large to keep in a home is deleted again.
func s3Upload(t *turn) error {
	before := t.home.tree
	name, err := t.newName("s")
	header := "If-None-Match: *"
	if err != nil || t.oneIn(2) {
		name, err = t.some(before, filetree.Entry.IsFile)
		header = ""
	}
	if err != nil || t.gateway == nil || t.destroyed {
		return errSkipped
	}
	size := pick(t.rng, 1+t.rng.Int64N(pageBytes), 1+t.rng.Int64N(2*objectBytes), 1+t.rng.Int64N(2*objectBytes))
	inParts := t.oneIn(3)
	if header != "" && t.oneIn(4) {
		size += pick[int64](t.rng, 1<<20, store.MinPartBytes)
	}
	data := filetree.Data{{Byte: byte(1 + t.rng.IntN(255)), Len: size}}
	var r response
	if inParts {
		r, err = t.sendInParts(name, header, data.Bytes())
	} else {
		r, err = t.request("PUT", name, header, data.Bytes())
	}
	switch {
	case err != nil:
		return err
	case !r.ok():
		return t.judgeRefusal(r, name, 2*size)
	}
	if err := t.checkObject(name, data); err != nil || size <= 2*objectBytes {
		return err
	}
	return t.deleteObject(name)
}

// checkObject follows an upload. The other names of a file that it has replaced have lost a link.
func (t *turn) checkObject(name string, want filetree.Data) error {
	got, err := t.readHome(t.soundMount())
	if err != nil {
		return err
	}
	findings := differences(got.Without(name), t.home.tree.Without(name), finding{rule: staysInside, where: t.home.dir()})
	if e := got[name]; !e.IsFile() || !slices.Equal(e.Data, want) || int(e.UID) != t.uid || e.Nlink != 1 {
		findings = append(findings, finding{rule: sameTree, text: fmt.Sprintf("%s is %v after an upload of %v", name, e, want)})
	}
	if err := t.report(findings...); err != nil {
		return err
	}
	return t.home.adopt(got)
}

// judgeRefusal accepts what a mount could refuse too.
func (t *turn) judgeRefusal(r response, name string, bytes int64) error {
	tree := t.home.tree
	forbidden := r.has("AccessDenied") && !t.hasAllRights(name)
	lacksRoom := t.harm.Full && r.status == "507" || r.has("QuotaExceeded") && mayExceedQuota(tree, []string{name}, bytes)
	if !forbidden && !lacksRoom {
		return t.report(finding{rule: commandWorks, text: r.status + " " + r.body})
	}
	t.refused.add("s3 " + r.status)
	return t.checkHome(t.soundMount(), finding{rule: failedCall, text: r.body})
}

// hasAllRights reports whether the caller owns name and all above it, with the usual rights.
func (t *turn) hasAllRights(name string) bool {
	e, exists := t.home.tree[name]
	needed := uint32(0o400)
	if e.IsDir() {
		needed = 0o700
	}
	if exists && (int(e.UID) != t.uid || e.Mode&needed != needed) {
		return false
	}
	return name == "." || t.hasAllRights(path.Dir(name))
}

func (t *turn) deleteObject(name string) error {
	r, err := t.request("DELETE", name, "", nil)
	switch {
	case err != nil:
		return err
	case !r.ok():
		return t.judgeRefusal(r, name, 0)
	}
	got, err := t.readHome(t.soundMount())
	if err != nil {
		return err
	}
	want := t.home.tree.Without(name)
	for dir := path.Dir(name); dir != "." && !got[dir].IsDir() && mayEndWithLastObject(want, dir); dir = path.Dir(dir) {
		want = want.Without(dir)
	}
	if err := t.report(differences(got, want, finding{rule: sameTree, where: t.home.dir()})...); err != nil {
		return err
	}
	return t.home.adopt(got)
}

// mayEndWithLastObject reports whether dir is empty and has no quota.
func mayEndWithLastObject(tree filetree.Tree, dir string) bool {
	return len(tree.Sub(dir)) == 1 && tree[dir].Quota == ""
}

// s3Download reads a file that anybody may have written, and sometimes deletes it.
func s3Download(t *turn) error {
	name, err := t.some(t.home.tree, filetree.Entry.IsFile)
	if err != nil || t.gateway == nil || t.destroyed {
		return errSkipped
	}
	r, err := t.request("GET", name, "", nil)
	switch got, want := filetree.Encode([]byte(r.body)), t.home.tree[name].Data; {
	case err != nil:
		return err
	case !r.ok():
		return t.judgeRefusal(r, name, 0)
	case !slices.Equal(got, want):
		return t.report(finding{rule: sameResult, text: fmt.Sprintf("GET %s: got %v, want %v", name, got, want)})
	case t.oneIn(4):
		return t.deleteObject(name)
	}
	return nil
}
