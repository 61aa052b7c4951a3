package kube

import (
	"fmt"
	"strings"
)

// postgresPod has the claims NAME-data and NAME-log.
func postgresPod(name, node string) string {
	return fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {name: %s}, spec: {
  nodeSelector: {kubernetes.io/hostname: %s}, restartPolicy: Never,
  securityContext: {runAsNonRoot: true, runAsUser: 1000, runAsGroup: 1000},
  volumes: [{name: data, persistentVolumeClaim: {claimName: %[1]s-data}}, {name: log, persistentVolumeClaim: {claimName: %[1]s-log}}],
  containers: [{name: main, image: "localhost/postgres:test",
    env: [{name: PGDATA, value: /data/pg}, {name: PGHOST, value: 127.0.0.1}],
    volumeMounts: [{name: data, mountPath: /data}, {name: log, mountPath: /log}]}]}}`, name, node)
}

// inPostgres runs a script with the programs of PostgreSQL in its path.
func inPostgres(pod, script string) string {
	return inPod(pod, "PATH=$(echo /usr/lib/postgresql/*/bin):$PATH; "+script)
}

func (c cluster) startPostgres(pod string) {
	c.Helper()
	c.sh(inPostgres(pod, `rm -f /data/pg/postmaster.pid
		postgres -c listen_addresses=127.0.0.1 -c unix_socket_directories= -c max_wal_size=32MB -c min_wal_size=4MB >/data/out 2>&1 &`))
	c.await("accepting", inPostgres(pod, "pg_isready || { cat /data/out >&2; exit 1; }"))
}

// recoverPostgres snapshots the data and the log of a database under load, and recovers it from both.
func recoverPostgres(c cluster) {
	enlarge := strings.NewReplacer("32Mi", "256Mi", "metadata: {", "metadata: {labels: {app: pg}, ").Replace
	query := func(pod, sql string) string { return inPostgres(pod, `psql -Atc "`+sql+`"`) }
	const history = "select count(*) from pgbench_history"
	c.create(enlarge(claim("pg-data", "capstan", "ReadWriteOnce")), enlarge(claim("pg-log", "capstan", "ReadWriteOnce")), postgresPod("pg", "node1"))
	c.awaitPods("pg")
	c.sh(inPostgres("pg", "initdb --no-sync --no-locale --auth trust --waldir /log/wal --wal-segsize 1"))
	c.startPostgres("pg")
	c.sh(inPostgres("pg", "pgbench -iq; pgbench -n -c 2 -R 100 -T 600 >/dev/null 2>&1 &"))
	c.await("t", query("pg", "select count(*) > 50 from pgbench_history"))
	committed := c.sh(query("pg", history))

	c.create(`{apiVersion: groupsnapshot.storage.k8s.io/v1, kind: VolumeGroupSnapshot, metadata: {name: pg},
  spec: {source: {selector: {matchLabels: {app: pg}}}}}`)
	c.await("true", "kubectl get volumegroupsnapshot pg -o jsonpath={.status.readyToUse}")
	later := c.sh(query("pg", history))
	c.await("t", query("pg", "select count(*) > "+later+" from pgbench_history"))
	for _, part := range []string{"data", "log"} {
		member := `kubectl get volumesnapshots -o jsonpath='{.items[?(@.spec.source.persistentVolumeClaimName=="pg-` + part + `")].metadata.name}'`
		c.await("snapshot-", member)
		c.create(enlarge(claimOfSnapshot("recovered-"+part, c.sh(member))))
	}
	c.sh("kubectl delete pod/pg pvc/pg-data pvc/pg-log")
	c.create(postgresPod("recovered", "node2"))
	c.awaitPods("recovered")
	c.sh("kubectl delete volumegroupsnapshot pg")

	c.startPostgres("recovered")
	c.await("redo done", inPod("recovered", "cat /data/out"))
	c.prints("t|t|t", query("recovered", "select count(*) between "+committed+" and "+later+"+2, "+
		"sum(delta) = (select sum(abalance) from pgbench_accounts), sum(delta) = (select sum(tbalance) from pgbench_tellers) from pgbench_history"))
	c.sh("kubectl delete pod/recovered pvc/recovered-data pvc/recovered-log")
	c.awaitNoVolumes()
}
