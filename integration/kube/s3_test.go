package kube

import (
	"fmt"
	"strings"

	"github.com/capstan-fs/capstan/internal/testkit"
)

// serveS3 follows the guide. Two gateways with TLS and a pod share the files of a claim.
func serveS3(c cluster) {
	const inController = "kubectl -n capstan exec deploy/capstan-controller -c driver -- capstan "
	c.create(claim("objects", "capstan", "ReadWriteMany"), pod{name: "job", node: "node2", claim: "objects"}.manifest())
	c.awaitPods("job")
	c.sh(inPod("job", "echo from a pod >/data/result"))
	c.sh(admin + `auth create s3 --out s3.conf
		openssl req -x509 -newkey rsa:2048 -noenc -subj /CN=s3 -addext subjectAltName=DNS:s3 -out s3.crt -keyout s3.key
		kubectl -n capstan create secret generic s3-key --from-file=capstan.conf=s3.conf
		kubectl -n capstan create secret tls s3-tls --cert s3.crt --key s3.key
		helm upgrade capstan ./chart -n capstan --wait --reuse-values --set s3.replicas=2,s3.secret=s3-key,s3.tlsSecret=s3-tls`)
	c.sh(inController + "s3 bucket add proj /volumes/$(kubectl get pvc objects -o jsonpath={.spec.volumeName})")
	c.sh(inController + "s3 key create --user 1000 --groups 2000 >s3.env")

	// There is no kube-proxy, so the requests go to the addresses behind the Service.
	const endpoints = "kubectl -n capstan get endpointslices -l kubernetes.io/service-name=capstan-s3 " +
		"-o jsonpath='{.items[*].endpoints[?(@.conditions.ready==true)].addresses[0]}'"
	var gateways []string
	testkit.Await(c.TB, "the S3 gateway", func() error {
		if gateways = strings.Fields(c.sh(endpoints)); len(gateways) != 2 {
			return fmt.Errorf("the Service has the addresses %q", gateways)
		}
		return nil
	})
	request := func(gateway int, rest string) string {
		return `. ./s3.env; curl -sS --fail-with-body --cacert s3.crt --resolve s3:9000:` + gateways[gateway] +
			` --aws-sigv4 aws:amz:us-east-1:s3 -u "$AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY"` +
			" -H x-amz-content-sha256:UNSIGNED-PAYLOAD https://s3:9000/proj/" + rest
	}
	c.prints("from a pod", request(0, "result"))
	c.sh("echo over S3 >s3.body; " + request(0, "upload -T s3.body"))
	c.prints("over S3", request(1, "upload"))
	c.prints("over S3\n1000", inPod("job", "cat /data/upload; stat -c %u /data/upload"))
	c.await("capstan_s3_", "curl -fsS http://"+gateways[0]+":9283/metrics")

	// Running pods follow their Secret, as they must after a replacement of the CA. A refusal names the key.
	c.sh(admin + `auth create s3-next --out next.conf
		kubectl -n capstan create secret generic s3-key --from-file=capstan.conf=next.conf --dry-run=client -o yaml |
			kubectl apply --validate=false -f -
		kubectl -n capstan annotate pods -l app.kubernetes.io/component=s3 key=next`)
	c.await(`key "s3-next"`, "kubectl -n capstan exec deploy/capstan-s3 -c gateway -- "+
		"capstan auth ls --conf /etc/capstan/capstan.conf 2>&1 || true")
	c.prints("over S3", request(1, "upload"))

	c.sh("helm upgrade capstan ./chart -n capstan --wait --reuse-values --set s3.replicas=0; kubectl delete pod/job pvc/objects")
	c.awaitNoVolumes()
	c.await("bucket proj: its directory is gone", admin+"health || true")
	c.sh(inController + "s3 bucket rm proj")
}
