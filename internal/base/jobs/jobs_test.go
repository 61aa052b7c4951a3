package jobs

import (
	"strings"
	"testing"
)

func TestParse(t *testing.T) {
	const uid = "0d4f7a52-8c1e-4b7a-9f3d-6a2b1c0e9d87"
	escaped := strings.ReplaceAll(uid, "-", "_")
	for cgroups, want := range map[string]string{
		"0::/system.slice/slurmstepd.scope/job_4711/step_batch/user/task_0\n":                        "slurm:4711",
		"0::/system.slice/node7_slurmstepd.scope/job_12/step_0/user/task_3\n":                        "slurm:12",
		"0::/system.slice/slurmstepd.scope/sEKNKTV3WPV500/step_0/user/task_0\n":                      "slurm:sEKNKTV3WPV500",
		"9:pids:/system.slice/slurmd.service\n7:freezer:/slurm/uid_1000/job_88/step_0\n":             "slurm:88",
		"0::/kubepods/burstable/pod" + uid + "/3f2a\n":                                               "pod:" + uid,
		"0::/kubepods.slice/kubepods-pod" + escaped + ".slice/cri-containerd-3f2a.scope\n":           "pod:" + uid,
		"0::/../../kubepods-besteffort-pod" + escaped + ".slice/crio-3f2a.scope\n":                   "pod:" + uid,
		"0::/../../pod" + uid + "/3f2a\n":                                                            "pod:" + uid,
		"0::/kubepods/pod" + uid + "/3f2a/slurmstepd.scope/job_1\n":                                  "pod:" + uid,
		"0::/system.slice/slurmstepd.scope/job_5/step_0/kubepods/pod" + uid + "\n":                   "slurm:5",
		"0::/system.slice/slurmstepd.scope/system\n":                                                 "",
		"0::/user.slice/user-1000.slice/user@1000.service/app.slice/slurmstepd.scope/job_1/step_0\n": "",
		"0::/\n": "",
		"":       "",
	} {
		if got := Parse(cgroups); got != want {
			t.Errorf("%q gives %q, want %q", cgroups, got, want)
		}
	}
}
