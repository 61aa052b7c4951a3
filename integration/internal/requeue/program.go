package requeue

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/internal/site"
)

// prompt ends the output of each command.
const prompt = "(ready)"

// program is an interpreter that runs in the trial's directory on one host.
type program struct {
	trial  *trial
	input  io.Writer
	output *os.File
	lines  *bufio.Reader
	print  string // the interpreter's command that prints the prompt
	end    func()
}

func (t *trial) start(host *site.Client, printPrompt, name string, args ...string) *program {
	test := t.Cluster.T()
	dir := filepath.Join(host.Mountpoint(), t.dir)
	// With cmd.Dir, the test's own fork would wait for the mount.
	cmd := exec.CommandContext(test.Context(), "env", append([]string{"-C", dir, harness.Need(test, name)}, args...)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	output, theirs, err := os.Pipe()
	t.must(err)
	cmd.Stdout, cmd.Stderr = theirs, theirs
	input, err := cmd.StdinPipe()
	t.must(errors.Join(err, cmd.Start(), theirs.Close()))
	p := &program{trial: t, input: input, output: output, lines: bufio.NewReader(output), print: printPrompt}
	p.end = sync.OnceFunc(func() {
		t.must(input.Close())
		_ = cmd.Wait() // its status repeats the errors of its commands, which have been judged
		t.must(output.Close())
	})
	t.programs = append(t.programs, p)
	return p
}

// send does not wait for the command.
func (p *program) send(command string) {
	_, err := fmt.Fprintf(p.input, "%s\n%s\n", command, p.print)
	p.trial.must(err)
}

// answer returns what the oldest unanswered command has printed, errors included.
func (p *program) answer() (text string) {
	p.trial.must(p.output.SetReadDeadline(time.Now().Add(site.Patience)))
	for {
		line, err := p.lines.ReadString('\n')
		if err != nil {
			p.trial.failf("a program does not answer: %v\n%s", err, text)
		}
		if line == prompt+"\n" {
			return strings.TrimSpace(text)
		}
		text += line
	}
}

func (p *program) try(command string) string {
	p.send(command)
	return p.answer()
}

func (p *program) expect(command, want string) {
	if got := p.try(command); got != want {
		p.trial.failf("%s\nprints %q, want %q", command, got, want)
	}
}

// must runs a command that prints only errors.
func (p *program) must(command string) { p.expect(command, "") }
