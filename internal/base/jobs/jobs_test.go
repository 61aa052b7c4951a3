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
		"4:memory:/pbs_jobs.service/jobid/7002.head.example\n":                                       "pbs:7002",
		"4:cpuset:/pbspro.service/jobid/7002[13].head\n":                                             "pbs:7002[13]",
		"0::/pbs_jobs.service/jobs/7002/slurmstepd.scope/job_1\n":                                    "pbs:7002",
		"0::/system.slice/slurmstepd.scope/job_5/pbs_jobs.service/jobs/7002\n":                       "slurm:5",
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

func TestAPBSJobMayBeTypedWithItsServer(t *testing.T) {
	for typed, want := range map[string]bool{"72": true, "pbs:72": true, "72.head": true, "7.head": false} {
		if Matches("pbs:72", typed) != want {
			t.Errorf("%q: want %v", typed, want)
		}
	}
}
