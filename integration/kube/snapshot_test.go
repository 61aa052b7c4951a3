package kube

import (
	"strings"
)

func claimFrom(name, source string) string {
	return strings.Replace(claim(name, "capstan", "ReadWriteOnce"), "spec: {", "spec: {dataSource: {"+source+"}, ", 1)
}

// restoreDatabase snapshots and clones a claim while SQLite commits to it. The snapshot outlives the claim.
func restoreDatabase(c cluster) {
	const transfer = "begin; insert into a values (randomblob(300)); insert into b values (randomblob(300)); commit;"
	sql := func(pod, query string) string {
		return inPod(pod, `sqlite3 -cmd ".timeout 60000" /data/db "`+query+`"`)
	}
	c.create(claim("db", "capstan", "ReadWriteOnce"), pod{name: "db", node: "node1", claim: "db"}.manifest())
	c.awaitPods("db")
	c.sh(sql("db", "pragma journal_mode=wal; create table a (x); create table b (x)"))
	c.sh(inPod("db", `(while echo "`+transfer+`"; do busybox usleep 20000; done | sqlite3 /data/db) >/dev/null 2>&1 &`))
	c.await("1", sql("db", "select count(*) > 20 from a"))
	committed := c.sh(sql("db", "select count(*) from a"))

	c.create(volumeSnapshot("db", "db"),
		claimFrom("cloned", "kind: PersistentVolumeClaim, name: db"), pod{name: "cloned", node: "node2", claim: "cloned"}.manifest())
	c.await("true", "kubectl get volumesnapshot db -o jsonpath={.status.readyToUse}")
	c.awaitPods("cloned")
	later := c.sh(sql("db", "select count(*) from a"))
	c.await("1", sql("db", "select count(*) > "+later+" from a"))
	c.sh("kubectl delete pod/db pvc/db")

	c.create(claimOfSnapshot("restored", "db"),
		pod{name: "restored", node: "node1", claim: "restored"}.manifest())
	c.awaitPods("restored")
	c.sh("kubectl delete volumesnapshot db")
	for _, pod := range []string{"cloned", "restored"} {
		c.prints("1|1\nok", sql(pod, "select count(*) between "+committed+" and "+later+"+1, count(*) = (select count(*) from b) from a;"+
			transfer+"pragma integrity_check"))
	}
	c.sh("kubectl delete pods,pvc cloned restored")
}
