package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// shell runs clients on one bucket. They get a static key, the gateway's address and an empty home,
// and nothing else of this process's environment.
type shell struct {
	bucket
	home string
	env  []string
}

func newShell(t *testing.T) shell {
	gateway := startTLSGateway(t)
	s := shell{bucket: newBucket(t, gateway), home: t.TempDir()}
	s.env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + s.home, "LANG=C.UTF-8", "B=" + *s.name, "MOUNTED=" + s.dir,
		"AWS_ACCESS_KEY_ID=" + userKey.ID, "AWS_SECRET_ACCESS_KEY=" + userKey.Secret, "AWS_DEFAULT_REGION=" + region,
		"AWS_ENDPOINT_URL=" + gateway.URL, "HOST=" + strings.TrimPrefix(gateway.URL, "https://"), "CA=" + certificate,
		"AWS_EC2_METADATA_DISABLED=true", "AWS_PAGER=", "HTTPFS=" + os.Getenv("CAPSTAN_DUCKDB_HTTPFS")}
	for name, size := range map[string]int{"empty": 0, "small": 100, "a b+c/ü": 5000, "deep/er/large": 21 << 20} {
		path := filepath.Join(s.home, "tree", name)
		must(t, os.MkdirAll(filepath.Dir(path), 0o755))
		must(t, os.WriteFile(path, randomBytes(t, size), 0o644))
	}
	return s
}

func (s shell) run(script string) {
	s.t.Helper()
	cmd := exec.Command("bash", "-euxo", "pipefail", "-c", script)
	cmd.Dir, cmd.Env = s.home, s.env
	if out, err := cmd.CombinedOutput(); err != nil {
		s.t.Fatalf("%v\n%s", err, out)
	}
}

func TestAWSCommandLine(t *testing.T) {
	newShell(t).run(`
		export AWS_CA_BUNDLE=$CA
		aws() { command aws --endpoint-url $AWS_ENDPOINT_URL "$@"; }
		aws s3 sync --no-progress tree s3://$B/up
		diff -r tree $MOUNTED/up
		echo changed >$MOUNTED/up/small
		aws s3 mv --no-progress --recursive s3://$B/up s3://$B/moved
		aws s3 sync --no-progress s3://$B/moved down
		echo changed >tree/small
		diff -r tree down
		[ "$(aws s3api put-object --bucket $B --key moved/small --if-none-match '*' 2>&1 | grep -c PreconditionFailed)" = 1 ]
		aws s3 rm --recursive s3://$B
		rmdir $MOUNTED`)
}

func TestRclone(t *testing.T) {
	newShell(t).run(`
		export RCLONE_CA_CERT=$CA RCLONE_CONFIG=/dev/null RCLONE_RETRIES=1 RCLONE_LOW_LEVEL_RETRIES=1
		export RCLONE_S3_PROVIDER=Other RCLONE_S3_ENV_AUTH=false RCLONE_S3_ENDPOINT=$AWS_ENDPOINT_URL
		export RCLONE_S3_ACCESS_KEY_ID=$AWS_ACCESS_KEY_ID RCLONE_S3_SECRET_ACCESS_KEY=$AWS_SECRET_ACCESS_KEY
		rclone sync --s3-upload-cutoff 6M tree :s3:$B/up
		diff -r tree $MOUNTED/up
		rclone check tree :s3:$B/up
		touch -d 2020-02-02T12:00 tree/small
		rclone sync tree :s3:$B/up
		rclone lsl :s3:$B/up/small | grep 2020-02-02
		for file in small deep/er/large; do echo job | dd of=$MOUNTED/up/$file conv=notrunc; done
		rclone sync :s3:$B/up tree
		diff -r tree $MOUNTED/up
		echo new | tee tree/new >$MOUNTED/up/new
		rclone move :s3:$B/up :s3:$B/moved
		rclone copy :s3:$B/moved down
		diff -r tree down
		(umask 022; mkdir -p $MOUNTED/moved/job/a/b; touch $MOUNTED/moved/job/a/b/part)
		chown -R --reference $MOUNTED $MOUNTED/moved/job
		rclone purge :s3:$B/moved
		rmdir $MOUNTED`)
}

func TestRestic(t *testing.T) {
	newShell(t).run(`
		export RESTIC_REPOSITORY=s3:$AWS_ENDPOINT_URL/$B/repo RESTIC_PASSWORD=test
		restic --cacert $CA init
		restic --cacert $CA backup tree
		rm tree/small
		restic --cacert $CA backup tree
		restic --cacert $CA forget --keep-last 1 --prune
		restic --cacert $CA check --read-data
		restic -r $MOUNTED/repo --no-lock restore latest --target down
		diff -r tree down/tree`)
}

func TestDuckDB(t *testing.T) {
	newShell(t).run(`
		sql() {
			duckdb -bail -csv -noheader -cmd "SET autoinstall_known_extensions = false; SET autoload_known_extensions = false" \
				-unsigned -c "LOAD '$HTTPFS'; SET ca_cert_file = '$CA';
				CREATE SECRET (TYPE s3, KEY_ID '$AWS_ACCESS_KEY_ID', SECRET '$AWS_SECRET_ACCESS_KEY', ENDPOINT '$HOST', URL_STYLE 'path');
				$1" | tail -1
		}
		sql "COPY (SELECT i, i % 3 AS part, md5(i::text) AS text FROM range(300000) t(i)) TO 's3://$B/t' (FORMAT parquet, PARTITION_BY part)"
		[ "$(sql "SELECT count(*), sum(i) FROM 's3://$B/t/*/*.parquet'")" = 300000,44999850000 ]
		sql "COPY (SELECT 7 AS i) TO '$MOUNTED/job.parquet'"
		[ "$(sql "SELECT i FROM 's3://$B/job.parquet'")" = 7 ]
		[ "$(sql "SELECT count(*) FROM '$MOUNTED/t/part=1/*.parquet'")" = 100000 ]`)
}
