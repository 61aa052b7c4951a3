package integration

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// A slip is a command line with a mistake. The shell runs it in the directory /scratch/ann of a mount at $M, where
// $T is a directory of this host.
type slip struct {
	line string
	says string // a part of the output
	// goesOn says that the command takes effect with a warning. The line must then undo that.
	goesOn bool
}

func refused(line, says string) slip { return slip{line: line, says: says} }
func warned(line, says string) slip  { return slip{line: line, says: says, goesOn: true} }

// stopped runs a command at a terminal in place of the row's own, and presses Ctrl-C when it is offered.
func stopped(command string) string {
	return `--help >/dev/null; rm -f $T/screen; { timeout 60 sh -c "until grep -qs Ctrl-C $T/screen; do sleep 0.1; done"; printf '\3'; } | ` +
		`script -qefc "exec capstan ` + command + `" $T/screen`
}

// unmounted runs a copy from $T/site, of whose directories fstab lists one.
func unmounted(dir, destination string) string {
	return `--help >/dev/null; mkdir -p $T/site/` + dir + `; echo "/dev/sdz $T/site/` + dir + ` ext4 defaults" >$T/fstab; ` +
		`LIBMOUNT_FSTAB=$T/fstab capstan copy --delete $T/site ` + destination
}

const (
	fromTheRoot = "count from the root of the file system"
	usersLink   = "a user controls this symbolic link"
	twice       = "it takes one value"
)

// slips has a row for each verb that deletes, overwrites, moves or limits. It tries a relative path, a forgotten
// flag, a repeated flag, a wrong unit and a wrong name, as far as the verb has such arguments. The test itself adds
// an empty argument.
var slips = map[string][]slip{
	"purge": {
		refused("--direct . --unused 1ms --apply", fromTheRoot),
		refused("--direct job --unused 1ms --apply", fromTheRoot),
		refused("--direct /scratch/.. --unused 1ms --apply", `if you mean "/"`),
		refused("--direct /scratch/../. --unused 1ms --apply", `if you mean "/"`),
		warned(". --unused 1ms --record nightly", "a preview is not recorded"),
		refused(". --unused 1ms --apply --exclude-from <(echo)", "exempts nothing"),
		refused(". --unused 1m15d --apply", "m never means months"),
		refused(". --unused 1ms --apply --exclude /etc/passwd", "write --exclude-from"),
		warned(". --unused 1.5m --apply", "means minutes"),
		warned("$M/scratch/bob --unused 1ms --apply --exclude /scratch/bob/f", "excluded 1"),
		warned("--direct /scratch/bob --unused 1ms --apply --exclude scratch/bob/f", "excluded 1"),
		refused("/scratch/ann --unused 1ms --apply", "add --direct"),
		refused(". --apply", "as in --unused 30d"),
		refused(". --unused 30d --unused 1ms --apply", twice),
		refused(". --unused 30 --apply", "no duration"),
		refused(". --unused 3M --apply", "for 3 months write 90d"),
		warned(". --unused 3m --apply", "means minutes"),
		warned(". --unused 3m --on 2d", "with --apply this purge would be refused"),
		refused(". --unused 1ms --exclude job f --apply", `"f" is unexpected`),
		refused(". --unused 1ms --apply --exclude --empty-dirs", "--exclude lacks its value"),
		refused("--direct /scratch --unused 1ms --apply --exclude /var/a/scratch", `there is no "/var/a/scratch"`),
		refused("--direct /bob --unused 1ms --apply --exclude '/lustre/b*/f'", `there is no "/lustre"`),
		refused("--direct /scratch/bob --unused 1ms --apply --exclude /home/scratch/bob", "matches nothing"),
		refused(". --unused 1ms --apply --exclude /lustre/scratch/ann/job", "matches nothing"),
		refused("--direct / --unused 1ms --apply --exclude /link", `exclude "/scratch/ann" too`),
		warned("$M/scratch/bob --unused 1ms --apply --exclude '*/f' --exclude $M/home/big --exclude '*.keep'", "excluded 1"),
		refused("--direct /new/.s3/keys --unused 1ms --apply", "own records"),
		refused("--job <(printf 'DIR=.\\nUNUSED=1ms')", fromTheRoot),
		warned("--direct /scratch --unused 1ms --exclude /gone/scratch/", "only a preview goes on"),
		warned("--direct /scratch --unused 1ms -q && cd / && capstan purge --direct bob --unused 1ms --apply --exclude /bob/f", "excluded 1"),
		refused(". --unused 1ms --apply --conf ''", "--conf is empty"),
		refused(". --unused 1ms --apply --on 7d", "--on only lists: leave out --apply"),
		refused(". --unused 1ms --apply --record-every 7d", "needs --record"),
		refused("--job $T/missing", "there is no"),
		refused("--job <(printf 'DIR=/scratch\\nUNUSED=30d\\nCAPSTAN_OPTS=--exclude=*.$EXT')", "$EXT"),
		refused("--job <(printf 'DIR=/scratch\\nUNUSED=30d\\nCAPSTAN_OPTS=--on=7d')", "the timer cannot run"),
		refused("--job <(printf 'DIR=/scratch\\nUNUSED=1m')", "write 30d for months"),
		warned("--job <(printf 'DIR=bob\\nUNUSED=1ms\\nCAPSTAN_OPTS=--exclude=f')", "excluded 1"),
		refused(". --unused 1ms --apply --exclude '$SCRATCH/job'", "nothing has expanded"),
		refused(". --unused 1ms --apply --exclude 'job,*.keep'", "of its own"),
		refused("--direct /scratch --unused 1ms --apply --exclude '/scratch/an{m..n}'", "no shell expands it"),
		warned("$(mkdir -p $M/boxes/ann/{inbox,old}; echo $M/boxes) --unused 1ms --apply --empty-dirs --exclude '/ann/inbox/*' && "+
			"test -d $M/boxes/ann/inbox", "matched nothing"),
		refused("--forget typo", "no record"),
		warned("--direct /scratch --unused 1ms --apply --exclude '/scratch/*/{jbo,f}'", `"/scratch/*/job" matches is deleted`),
		refused(". --unused 1ms --apply --exclude lustre/scratch/ann/job", "leave out the mountpoint"),
		warned(". --unused 1ms --apply --exclude ann/jbo --exclude /f", `"ann/job" matches is deleted`),
		refused(stopped("purge --direct /scratch/ --unused 1ms --apply"), "the path ends in a slash"),
	},
	"migrate": {
		refused("--direct . --pool data", fromTheRoot),
		refused(".", "as in --pool"),
		refused(". --pool data --pool other", twice),
		refused(". --pool dta", "there is no pool"),
		warned(". --pool data --rate 200", "means bytes"),
		refused(". --pool meta", "holds no file data"),
		refused(". --pool data --from dta", "there is no pool"),
		refused(". --pool data --unused 30", "no duration"),
		refused(". --pool data --exclude 'job,*.keep'", "of its own"),
	},
	"copy": {
		refused("$(mkdir -p $T/newer/job; echo xx >$T/newer/job/f; echo $T/newer) . --exclude /jbo/f", `did you mean "job"`),
		warned("$(mkdir -p $T/root/proj; echo $T/root) $(mkdir -p $T/root2/proj; echo $T/root2) --exclude /proc", "matched nothing"),
		warned("$T/empty . --delete --exclude jbo/ --exclude /f", `"job/" matches is deleted`),
		refused("$T/empty . --exclude-from <(echo)", "excludes nothing"),
		warned("$T/empty . --skip-xattr '' --dry-run", "--skip-xattr is empty"),
		refused("$T/empty . --delete --skip-xattr ceph.inode.flag", `did you mean "ceph.inode.flags"`),
		refused("$T/empty . --delete --skip-xattr ceph.qouta", `did you mean "ceph.quota.*"`),
		refused("$T/empty . --delete --skip-xattr 'ceph.quota.* ceph.inode.flags'", "put a comma"),
		refused("$T/empty . --delete --exclude --dry-run", "--exclude lacks its value"),
		refused("$T/empty . --delete --dry-run true", `"true" is unexpected`),
		refused("$T/empty . --delete --exclude -nq", "--exclude lacks its value"),
		refused("$T/empty . --delete --exclude $PWD/job", `write "/job"`),
		refused("$T/empty . --delete --exclude /lustre/scratch/ann/job", "matches nothing"),
		refused("$T/empty . --delete --exclude 'job,*.keep'", "of its own"),
		refused("$T/empty . --delete --exclude $'/*/f\\n/job'", "of its own"),
		refused("$T/empty . --delete --exclude '~ann/job'", "nothing has expanded"),
		refused("$T/empty . --delete --exclude-from <(echo ' ')", "excludes nothing"),
		refused("$T/empty . --delete --exclude 'job  # ticket 12'", "leave out its comment"),
		refused("$T/empty . --delete --exclude-from <(echo /lustre/job)", "matches nothing"),
		refused("$T/empty . --delete --exclude-from <(echo '/job #3')", "a line of its own"),
		refused("$T/empty . --delete --exclude=~/scratch/ann/job", "nothing has expanded"),
		refused("$T/empty . --delete --exclude ann/job", `but "/job" would`),
		refused("$T/empty $M/scratch --delete --exclude=~ann --exclude /bob", "nothing has expanded"),
		warned("$T/empty $(mkdir -p $T/twice/logs/app; echo $T/twice) --delete --verify --exclude '/logs/app/*.log' && "+
			"capstan copy $T/empty $T/twice --delete --exclude '/logs/app/*.log'", ""),
		refused(". $T/empty --exclude='$HOME/ann/job'", "nothing has expanded"),
		refused("$T/empty $M/.s3 --delete", "records"),
		refused("$T/tree/volumes $M/volumes", "records"),
		refused("$T/typo . --delete", "no such file"),
		refused("$T/backup/ann $M/scratch/ --delete", "scratch/ann as the destination"),
		refused("$T/backup . --delete", "backup/ann as the source"),
		refused("$T/backup/gone $M/scratch --delete", "directories of other owners"),
		refused("$T/backup/gone $M/scratch", "becomes 2003:0 755"),
		refused(stopped("copy $(mktemp -dp $T) $M/scratch"), "becomes 0:0 700"),
		refused(stopped("copy $T/old job --delete"), "deletes much of"),
		warned("$T/old $(mkdir -p $T/reused/a; echo $T/reused) --delete", "deletes much of"),
		refused(stopped("copy $T/old $(install -dm 1777 $T/all/a $T/all; echo $T/all) </dev/null"), "1777 becomes 0:0 755"),
		refused(stopped("copy $T/backup/gone $M/scratch/bob --delete"), "nothing was done"),
		refused(stopped("copy $(mkdir $T/moved; ln -s $M/scratch/{ann,bob} $T/moved; echo $T/moved) $M/scratch --delete"), "deletes much"),
		refused(stopped("copy $(mkdir $T/like; touch $T/like/f; echo $T/like) $M/scratch/bob"), "replaces the owner"),
		refused(stopped("copy $(install -do 2002 $T/new/{ann,bob}; echo $T/new) $M/scratch --delete"), "deletes much"),
		refused(unmounted("", "$M/scratch"), "not mounted"),
		refused(unmounted("", "$M/scratch --exclude /ann"), "not mounted"),
		refused(unmounted("ann/job", "$M/scratch"), "scratch/ann/job; mount it"),
		refused("$T/backup/gone $M/volumes", "must belong to root"),
		refused("$T/backup/gone $M --delete --exclude /volumes --exclude /bob", "directories of other owners"),
		warned("$T/old $(install -do 2005 $T/course/a; echo $T/course) --delete", "deletes much of"),
		warned("$T/backup/ann/. $M/scratch --delete --dry-run", "removed"),
		warned("$T/empty $M/scratch --delete --dry-run", "removed"),
		warned("$M/home $M/own --exclude big", "keeps its own limits"),
	},
	"mirror": {
		refused(". $M/home", "--overwrite"),
		refused(". $M/volumes --overwrite", "would remove the volume"),
		refused(". $M/new --overwrite", `would remove ".s3"`),
		refused(". $M/.s3 --overwrite", "own records"),
		refused(". $M/new --keep 30 --keep 2", twice),
		refused(". $M/home --every 5m --overwrite", "leave out"),
		warned("$(mkdir -p $M/{A/d,B}; echo $M/A $M/B) && rmdir $M/B/d && capstan mirror $M/B $M/A --overwrite && ls $M/A/.snap/*/d", ""),
		refused("--job $T/missing", "there is no"),
		warned("$(mktemp -dp $M/new) $(mkdir $M/copy; echo $M/copy) --keep 9 && capstan mirror $M/new/tmp* $M/copy --keep 1", "has kept 9 rounds"),
	},
	"mirror promote": {refused(".", "mirror")},
	"undelete": {
		refused("--direct f --to .", fromTheRoot),
		refused("f --at 1d --at 2d", twice),
		refused("/scratch/ann/f", "add --direct"),
	},
	"snap restore": {
		refused("--direct .snap/s", fromTheRoot),
		refused("$M/home", "snapshot"),
		refused("$(ln -s /var $M/new/l; mkdir $M/new/.snap/s; echo $M/new/.snap/s/l/../tmp)", "after the symbolic link"),
		refused("$M/scratch/.snap/s/ann/.. --no-backup", "by its name"),
		refused(stopped("snap restore $M/scratch/.snap/s/ --no-backup"), "several users"),
		refused(stopped("snap restore --direct /scratch/.snap/s/. --no-backup"), "several users"),
		refused("$M/home/.snap/s --skip-xattr ceph.quota", "did you mean"),
		refused("$M/home/.snap/typo", "no such file"),
	},
	"snap rmtree": {
		refused("../ann", "confirm with --yes"),
		refused("--direct ./ann --yes", fromTheRoot),
		refused(". --yes", "by its name"),
		refused("$M/scratch/ann/../ --yes", "by its name"),
		refused("--direct /scratch/. --yes", "by its name"),
		refused("$M/link/../bob --yes", "symbolic link"),
		refused(stopped("snap rmtree $M/scratch/ --yes"), "several users"),
		refused(stopped("snap rmtree --direct /scratch/ --yes"), "several users"),
		refused("/var --yes", "Capstan mount"),
		refused("$M/new/.s3/keys --yes", "own records"),
	},
	"snap schedule": {
		refused("$M/home/planted --every 1h --keep-last 1", usersLink),
		refused("$M/home/planted --remove", usersLink),
		refused("$M/new --protected=false", "--every"),
		warned("$M/new --every 1h --keep-daily 9 --protected && capstan snap schedule $M/new --every 1h --keep-last 2",
			"no longer has --keep-daily 9 --protected"),
		warned("$M/bob --every 7d --keep-daily 8 && capstan snap schedule $M/bob --every 1d --keep-daily 8 && "+
			"capstan snap schedule $M/bob --remove", "no longer has --every 7d"),
		warned("$M/new --remove", "removed the schedule --every 1h --keep-last 2"),
		warned("$M/bob --every 3m --keep-last 4 && capstan snap schedule $M/bob --remove", "write --every 90d"),
		warned(". --remove", "had no schedule"),
		refused(". --keep-last 0", "--every"),
		refused(". --every 1h", "--keep"),
		refused(". --every 1h --keep-last 9 --keep-last 1", twice),
		refused("--direct . --remove", fromTheRoot),
		refused("/var --remove", "add --direct"),
		refused("/scratch/ann --remove", "add --direct"),
	},
	"snap protect": {refused("--direct .snap/s --off", fromTheRoot), refused("$M/home/.snap/typo --off", "no such file")},
	"quota on": {
		refused("--direct .", fromTheRoot),
		refused(". --grace 7", "no duration"),
		warned("$M/home && capstan quota set $M/home --user 2001 --soft-bytes 1M && timeout 60 sh -c "+
			"'until capstan quota on $M/home --grace 1s 2>&1 | grep longer; do truncate -s +1 $M/home/big; sleep 0.2; done' && "+
			"truncate -s 5M $M/home/big && "+
			"capstan quota set $M/home --user 2001 --soft-bytes 0 && capstan quota on $M/home --grace 7d", "than the grace period"),
	},
	"quota off": {refused("$M/home/planted --force", usersLink),
		refused("--direct /home --force --conf ''", "--conf is empty"),
		refused("$M/home", "add --force"), refused("--direct . --force", fromTheRoot)},
	"quota set": {
		refused("$M/home/planted --bytes 1M", usersLink),
		refused("$M/home/planted --user 2001 --bytes 1M", usersLink),
		warned("$M/home --user 2001 --soft-bytes 80 && capstan quota set $M/home --user 2001 --soft-bytes 0", "once the grace period has ended"),
		warned("$M/home --bytes 2MiB && capstan quota rm $M/home", "holds 5 MiB, so nobody can write"),
		warned("$M/home --user 2001 --bytes 100 && capstan quota set $M/home --user 2001 --bytes 1G", "cannot write there"),
		warned("$M/home --user 2001 --soft-bytes 99M && capstan quota set $M/home --user 2001 --soft-bytes 0", "had these limits"),
		warned("$M/scratch/bob --bytes 500 && capstan quota rm $M/scratch/bob", "500 means bytes"),
		refused(". --user 2001", "no limit is given"),
		refused(". --user 1 --user 2 --bytes 1G", twice),
		refused(". --user 1 --group 2 --bytes 1G", "one owner"),
		refused(". --files 1MB", "no count"),
		refused("--direct . --bytes 1G", fromTheRoot),
	},
	"quota rm": {
		refused("$M/home/planted --user 2001", usersLink),
		warned("$M/new", "had these limits: 1 GiB"),
		warned("$M/home --user 2002", "had no limits"),
		refused("--direct .", fromTheRoot),
	},
	"quota import": {
		refused("--direct . $T/typo.csv", fromTheRoot),
		refused("$M/home $T/typo.csv", "no such file"),
		warned("-n $M/home <(printf 'kind,id,bytes\\nuser,2002,500')", "means bytes"),
		warned("-n $M/home <(printf 'kind,id,bytes\\nuser,2001,1M')", "cannot write there"),
	},
	"rate set": {
		warned("user 2001 --bytes 100 && capstan rate rm user 2001", "write 100M"),
		refused("user 2001", "give --bytes"),
		refused("key typo --ops 5", "there is no key"),
		refused("user 2001 --ops 5 --ops 6", twice),
	},
	"rate rm":       {refused("user 2002", "has no rate limit")},
	"volume adopt":  {refused("v job", "from the root"), refused("v /typo", "typo")},
	"volume create": {warned("vol --size 1G --mode 700", "keeps the owner 0:0 and the mode 755")},
	"volume resize": {
		refused("vol --size 10", "below its contents"),
		warned("vol --size 500 && capstan volume resize vol --size 1G", "means bytes"),
		refused("vol", "--size is missing"),
		refused("vol --size 1G --size 2G", twice),
	},
	"volume rm":     {refused("typo", "does not exist"), refused("vol typo", `"typo" is unexpected`)},
	"s3 bucket add": {refused("bucket job", "no absolute path")},
	"s3 bucket rm":  {refused("typo", "does not exist")},
	"s3 key rm":     {refused("typo", "does not exist")},
	"audit off":     {refused("--direct .", fromTheRoot), refused("$M/home/planted", usersLink)},
	"lost":          {refused("--accept typo", "no such file")},
	"mount": {refused("-o subdir= $T/typo", "has no value"), refused("-o conf= $T/typo", "has no value"),
		refused("-o subdir=. $T/typo", "begin the path with a slash"),
		refused("--subdir . $T/typo", "begin the path with a slash")},
	"umount":        {refused("$T", "mount")},
	"bench":         {refused("--direct .", fromTheRoot)},
	"fsck":          {refused("job", "must begin with /"), refused("--repair --undo $T/log", "leave out")},
	"damage accept": {refused(".", "paths begin at the root")},
	"auth create": {
		refused("k --path job --out $T/k", "from the root"),
		refused("k --out $CAPSTAN_CONF", "choose another --out"),
		warned("k --path $M/home --out $T/k && capstan auth revoke k", "not from a mountpoint"),
	},
	"auth revoke":   {refused("typo", "there is no key")},
	"blocklist add": {refused("client.9", "is no instance"), warned("client.9/abc", "no session belongs")},
	"config set": {
		refused("osd_out_afte 10m", "did you mean"),
		refused("osd_out_after 3M", "should be a time"),
		warned("scrub_every 1m && capstan config unset scrub_every", "means minutes"),
		warned("scrub_every 7000 && capstan config unset scrub_every", "means seconds"),
		warned("recovery_rate 100 && capstan config unset recovery_rate", "means bytes"),
		refused("object_size 4000000", "such as 4MiB"),
	},
	"config unset":       {refused("osd_out_afte", "did you mean")},
	"encryption destroy": {refused("$C/osd.0", "add --yes")},
	"fs rm-data-pool":    {refused("typo", "not among the pools")},
	"fs set":             {refused("ranks 0", "1 to 256")},
	"mon backup":         {refused("$CAPSTAN_CONF", "choose another file name")},
	"mon restore":        {refused("$T/typo --data $C/mon.a", "capstan: ")},
	"mon rm":             {refused("a", "the last monitor"), refused("typo", "typo")},
	"osd crush class":    {refused("9 ssd", "no OSD"), warned("0 sdd && capstan osd crush class 0 none", "no OSD had the class")},
	"osd crush move": {refused("0 rak=a", "says no place"), refused("0 host=a host=b", "contradict each other"),
		warned("0 rack=a && capstan osd crush move 0 rack=b", `there was no rack "b"`)},
	"osd crush weight": {
		refused("0 NaN", "a weight is a number"),
		refused("0 4T", "a weight is a number"),
		warned("0 0 && capstan osd crush weight 0 0.02", "too few OSDs for their replicas"),
		warned("0 4000 && capstan osd crush weight 0 0.02", "a weight counts TiB"),
	},
	"osd down":     {refused("9", "no OSD")},
	"osd drain":    {refused("9", "9")},
	"osd out":      {refused("9", "no OSD"), refused("0 1", `"1" is unexpected`)},
	"osd readmit":  {refused("0", "add --yes"), refused("0 --yes", "has not refused the map")},
	"osd reweight": {refused("0 50", "from 0 to 1"), warned("1 0 && capstan osd reweight 1 1", "too few OSDs")},
	"osd rm":       {refused("0", "osd drain 0")},
	"osd wipe":     {refused("f --yes", "not a block device")},
	"pg give-up":   {refused("all --yes", "no PG is lost"), refused(stopped("pg give-up 1.0 0 uuid"), "nothing was done")},
	"pg repair":    {refused("9.9", "no PG")},
	"pg revive":    {refused("all osd.0 --yes", "no PG is lost")},
	"pool rm":      {refused("other", "--yes"), refused("data --yes", "cannot be removed"), refused("typo --yes", "no pool")},
	"pool set": {
		warned("other size 2 && capstan pool set other size 3", "delete all but 2"),
		warned("other min_size 1 && capstan pool set other min_size 2", "where it needed 2"),
		warned("other min_size 3 && capstan pool set other min_size 2", "fewer than 3 of its 3 OSDs"),
		refused("data class sdd", `class "sdd"`),
		warned("$(capstan pool create coded pg_num=1 >&2; echo coded) ec 2+1 && capstan pool rm coded --yes", "the loss of 1 of its disks"),
		refused("data ec_class sdd", `class "sdd"`),
		refused("other pg_num 1100", "can never be lowered"),
	},
	"server hold":     {refused("typo --for 1h", "no server"), refused("typo", "--for"), refused("typo --for 4", "means seconds")},
	"server retire":   {refused("typo", "no server")},
	"server rm":       {refused("typo", "no server")},
	"server stop-mds": {refused("typo", "no server")},
	// These only read, but an empty answer would be taken for a fact.
	"find":   {refused(". --pool dta", "there is no pool"), refused(". --pool meta", "for file data"), refused(". --expiring", "no nightly purge")},
	"events": {refused("--kind typo", "none of")},
}

// withoutSlips lists the verbs that take nothing away, or that have no argument to get wrong.
var withoutSlips = strings.Split("audit ls,audit on,audit show,auth ca,auth enable,auth ls,auth renew,auth replace-ca,auth require,"+
	"auth token,balance history,balance off,balance on,balance plan,balance status,blocklist ls,caps,config,config ls,config show,csi,"+
	"daemon,damage ls,damage repair,dashboard,demo,dev down,dev kill,dev score,dev status,dev up,df,du,encryption convert,"+
	"encryption new-secret,encryption rotate,encryption status,encryption unlock,fs add-data-pool,fs dump,fs repaired,fs status,"+
	"fs subtrees,health,init,join,lockcert,locks,mds,metrics,mon,mon add,mon finalize,mon ls,mount-helper,osd,osd add,osd df,"+
	"osd dump,osd fsck,osd in,osd perf,osd tree,pg copies,pg deep-scrub,pg ls,pg query,pg scrub,pool create,pool estimate,pool ls,"+
	"quota export,quota report,rate ls,report-exit,s3 bucket ls,s3 key create,s3 key ls,s3 serve,server,server ls,server ok-to-stop,"+
	"server release,server set-address,server start-mds,sessions,snap clone,snap create,snap diff,snap du,snap ls,snap schedules,"+
	"snap versions,status,sync,top,trace,version,versions,volume info,volume key,volume ls,volume pvs,warmup,watch,why", ",")

func TestEveryVerbHasItsSlips(t *testing.T) {
	page, err := os.ReadFile("../docs/reference/cli.md") // a test of cmd/capstan keeps it complete
	must(t, err)
	rows := regexp.MustCompile("(?m)^\\| `([a-z][a-z0-9-]*(?: [a-z][a-z0-9-]*)*)[ `]").FindAllStringSubmatch(string(page), -1)
	if len(rows) != len(slips)+len(withoutSlips) {
		t.Errorf("there are %d verbs, but %d are listed", len(rows), len(slips)+len(withoutSlips))
	}
	for _, row := range rows {
		if verb := strings.TrimSuffix(row[1], " ranks"); slips[verb] == nil && !slices.Contains(withoutSlips, verb) {
			t.Errorf("`capstan %s` needs a row in slips, unless it takes nothing away", verb)
		}
	}
}

func TestNoSlipTakesAnythingAway(t *testing.T) {
	c := harness.Up(t, harness.Secure())
	s := newSlipShell(t, c)
	s.must(`mkdir -p $M/scratch/ann/job $M/scratch/bob $M/bob $M/home $M/new $T/empty; cd $M; ln -s scratch/ann link
		echo x | tee scratch/ann/f scratch/ann/job/f scratch/bob/f bob/f; truncate -s 5M home/big; chown 2001 home/big
		mkdir home/.snap/s; capstan quota set home --user 2001 --bytes 1G; capstan quota set new --bytes 1G
		capstan volume create vol --size 1G; head -c 100 /dev/zero >volumes/vol/f; capstan pool create other
		capstan s3 bucket add shown /new; capstan volume adopt adopted /bob; mkdir -p $T/tree/volumes/adopted
		mkdir -p $T/old $T/backup/{ann/job,gone} own; chown 2002 scratch/bob; chown 2003 $T/backup/gone; capstan quota set own --default-user --bytes 1G
		mkdir -m 700 new/.s3 new/.s3/keys; touch new/.s3/keys/k
		mkdir scratch/.snap/s; ln -s . home/planted; chown -h 2001 home/planted; capstan sync .`)
	s.await(`capstan quota report $M/home --all | grep '^2001 .* 5 MiB' && capstan volume info vol | grep '100 B'`)
	const state = `cd $M; find . -type f ! -name '*.mirror-lock' -printf '%p %s\n' | sort; ls home/.snap; capstan quota export home; capstan pool ls
		capstan auth ls; capstan rate ls; capstan volume ls; capstan s3 bucket ls; capstan config ls; capstan snap schedules; cksum <$CAPSTAN_CONF`
	before := s.must(state)

	for verb, trials := range slips {
		for _, trial := range append(trials, refused("''", "")) {
			line := "capstan " + verb + " " + trial.line
			out, err := s.run("cd $M/scratch/ann; " + line)
			if (err == nil) != trial.goesOn || !strings.Contains(out, trial.says) {
				t.Errorf("%s: %v: %s\nwant %q", line, err, out, trial.says)
			}
		}
	}
	if out, err := s.run("cd $M/scratch/ann; capstan snap rmtree '' --yes"); err == nil {
		t.Errorf("an empty path is accepted: %s", out)
	}
	if after := s.must(state); after != before {
		t.Errorf("the slips have changed this:\n%s\ninto this:\n%s", before, after)
	}

	s.must(`mkdir -p $T/dashes; touch $T/dashes/-q; capstan copy --exclude=-q $T/dashes $M/dashes; ! test -e $M/dashes/-q`)
	s.must(`cd $M/link; capstan snap rmtree ../bob --yes; test -e $M/bob/f; ! test -e $M/scratch/bob`)
}

func TestABackupDoesNotReplaceThatOfAnotherCluster(t *testing.T) {
	first, second := harness.Up(t, harness.Args("--osds", "1")), harness.Up(t, harness.Args("--osds", "1"))
	file := t.TempDir() + "/backup"
	first.Must("mon", "backup", file)
	out, err := exec.Command(harness.Binary(t), "mon", "backup", "--conf", second.Conf(), file).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "check --conf") {
		t.Errorf("the second cluster's backup ends with %v: %s", err, out)
	}
	first.Must("mon", "backup", file)
}

func TestARunByHandLeavesTheNoticeOfTheTimer(t *testing.T) {
	s := newSlipShell(t, harness.Up(t, harness.Args("--osds", "1")))
	listed := s.must(`mkdir -p $M/scratch/{ann,bob}; touch $M/scratch/{ann,bob}/f; capstan sync $M
		printf '%s\n' DIR=/scratch UNUSED=1d CAPSTAN_OPTS=--exclude=/scratch/bob >$T/capstan-purge.scratch
		capstan purge --job $T/capstan-purge.scratch --apply --exclude /scratch/ann >/dev/null; capstan find --expiring=7d $M/scratch`)
	if !strings.Contains(listed, "ann/f") || strings.Contains(listed, "bob/f") {
		t.Errorf("the files that expire are:\n%s", listed)
	}
}

func TestAFullQuotaLeavesNoOutdatedNotice(t *testing.T) {
	s := newSlipShell(t, harness.Up(t, harness.Args("--osds", "1")))
	s.must(`mkdir $M/scratch; truncate -s 1M $M/scratch/big; capstan sync $M; printf '%s\n' DIR=/scratch UNUSED=9d >$T/capstan-purge.scratch
		capstan purge --job $T/capstan-purge.scratch --apply; capstan quota set $M/scratch --bytes 500K`)
	s.await(`! setfattr -n user.probe$RANDOM -v 1 $M/scratch`)
	out, err := s.run(`printf '%s\n' DIR=/scratch UNUSED=1d CAPSTAN_OPTS=--exclude=*.keep >$T/capstan-purge.scratch
		capstan purge --job $T/capstan-purge.scratch --apply; capstan find --expiring=2d $M/scratch`)
	if err == nil || !strings.Contains(out, "no nightly purge is known") {
		t.Errorf("the user's question ends with %v: %s", err, out)
	}
}

func TestABackupWithoutQuotasLeavesAVolumeAVolume(t *testing.T) {
	s := newSlipShell(t, harness.Up(t, harness.Args("--osds", "1")))
	s.must(`capstan volume create web --size 100M; mkdir -p $M/unpacked/web; touch $M/unpacked/web/f
		capstan quota set $M/volumes/web --files 5; capstan copy --delete $M/unpacked $M/volumes
		test -f $M/volumes/web/f; capstan volume info web; touch $M/volumes/web/{1..9}`)
}

// slipShell runs scripts with the program under test as `capstan`.
type slipShell struct {
	t   *testing.T
	env []string
}

func newSlipShell(t *testing.T, c *harness.Cluster) slipShell {
	dir := t.TempDir()
	must(t, errors.Join(os.Chmod(filepath.Dir(dir), 0o755), os.Chmod(dir, 0o755)))
	sh(t, dir, `cp "$1" capstan`, harness.Binary(t))
	return slipShell{t, append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"), "LC_ALL=C", "T="+dir, "C="+c.Dir,
		"M="+c.Mount("-o", "allow_other"), "CAPSTAN_CONF="+c.Conf())}
}

func (s slipShell) run(script string) (string, error) {
	cmd := exec.CommandContext(s.t.Context(), "bash", "-euc", script)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // without the terminal of whoever runs the test
	cmd.Env = s.env
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (s slipShell) must(script string) string {
	s.t.Helper()
	out, err := s.run(script)
	if err != nil {
		s.t.Fatalf("%s: %v: %s", script, err, out)
	}
	return out
}

func (s slipShell) await(script string) {
	s.t.Helper()
	testkit.Await(s.t, script, func() error {
		_, err := s.run(script)
		return err
	})
}
