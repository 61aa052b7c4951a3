package requeue

import "github.com/capstan-fs/capstan/integration/internal/site"

// jobScript is a batch job whose lock guards its whole directory. Like many, it ignores errors, and leaves
// most changes to its children.
const jobScript = `
begin() { exec 9>>lock 8>>log; flock 9; mkdir -p out; }
end() { exec 8>&- 9>&-; }
steps() {
	for n in $(seq $2 $3); do
		seq -f "$1 $n %g" 500 >out/$n
		cp out/$n checkpoint.new
		mv checkpoint.new checkpoint
		truncate -s $n progress
		ln -sf out/$n latest
		rm -f out/$((n - 3))
		echo "$1 $n" >&8
	done
}
save() { sync out/* checkpoint progress log out .; }`

const describeTree = `{ find . ! -type d -printf '%p %y %s %l\n'; find . -type f -exec cksum {} +; } | sort`

// lockedJob requeues a job. Its first run must change nothing that the second has left, until it has closed the
// lock file.
func lockedJob(t *trial) {
	first := t.startJob(t.away)
	first.must("begin; steps first 1 4; save; steps first 5 6")
	during := pick(t, "steps first 7 8", "")
	t.note("busy %t", during != "")
	var want string
	t.outage(func() { first.send(during) }, func() {
		t.startJob(t.other).must("begin; steps second 5 10; save; end")
		want = t.on(t.other, describeTree)
	})
	first.answer()
	first.try("steps first 9 12; save; end")
	first.must("begin; echo again >again; sync again; rm again; end")
	t.away.Settle() // until then, an fsync of the directory may report what the first run has lost
	first.must("sync .")
	t.settle()
	if got := t.on(t.other, describeTree); got != want {
		t.failf("the first run has changed the second's results to\n%s\nfrom\n%s", got, want)
	}
}

func (t *trial) startJob(host *site.Client) *program {
	p := t.start(host, "echo '"+prompt+"'", "bash")
	p.must(jobScript)
	return p
}
