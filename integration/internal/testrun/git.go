package main

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/integration/internal/testplan"
)

// submissionSpan is how far a submission is taken to reach back, where nothing names its base.
const submissionSpan = 6 * time.Hour

func git(args ...string) (string, error) {
	root, err := os.Getwd()
	if err != nil {
		return "", err
	}
	var stderr bytes.Buffer
	cmd := exec.Command("git", append([]string{"-c", "safe.directory=" + root}, args...)...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("git %s: %w: %s", strings.Join(args, " "), err, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}

// treeHash is a hash of the tree of HEAD, without the table and the manual. So a commit that only
// records the results of a run keeps that run's seeds and mode.
func treeHash() (testplan.Tree, error) {
	entries, err := git("ls-tree", "-r", "-z", "HEAD")
	var hashed []byte
	for entry := range strings.SplitSeq(entries, "\x00") {
		if !strings.HasSuffix(entry, "\t"+testplan.Path) && !strings.HasSuffix(entry, ".md") {
			hashed = append(hashed, entry...)
		}
	}
	return testplan.Tree(fmt.Sprintf("%x", sha256.Sum256(hashed))), err
}

// changedFiles returns the commit before the submission, and the files that differ from it.
func changedFiles() (base string, files []string, err error) {
	base, err = baseCommit()
	if err != nil {
		return "", nil, err
	}
	list, err := git("diff", "--name-only", "--no-renames", "-z", base, "--")
	return base, strings.FieldsFunc(list, func(r rune) bool { return r == 0 }), err
}

// baseCommit is $CAPSTAN_BASE, or else the commit at which HEAD left origin/main. A clone of the
// submission itself has no such commit, so there the commits' dates decide.
func baseCommit() (string, error) {
	if base := os.Getenv("CAPSTAN_BASE"); base != "" {
		return git("rev-parse", "--verify", "--end-of-options", base+"^{commit}")
	}
	head, err := git("log", "-1", "--format=%H %ct")
	if err != nil {
		return "", err
	}
	hash, date, _ := strings.Cut(head, " ")
	if fork, err := git("merge-base", "HEAD", "origin/main"); err == nil && fork != hash {
		return fork, nil
	}
	seconds, err := strconv.ParseInt(date, 10, 64)
	if err != nil {
		return "", fmt.Errorf("date of HEAD: %w", err)
	}
	began := time.Unix(seconds, 0).Add(-submissionSpan)
	base, err := git("rev-list", "-1", "--first-parent", "--before="+began.Format(time.RFC3339), "HEAD")
	if err != nil || base != "" {
		return base, err
	}
	return git("hash-object", "-t", "tree", os.DevNull) // no commit is older, so every file is new
}
