//go:build check

package archive

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"testing"

	"github.com/minio/minio-go/v7"

	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// Unlike the fake, a real server checks signatures and sums.
func TestSeaweedFSKeepsWholeFilesAndRefusesAWrongKey(t *testing.T) {
	testutil.NeedProgram(t, "weed")
	dir, s3 := t.TempDir(), process.FreeAddr()
	identities := fmt.Sprintf(`{"identities":[{"name":"rlstore","credentials":[{"accessKey":%q,"secretKey":%q}],"actions":["Admin"]}]}`,
		keyID, secretKey)
	testutil.Must(t, os.WriteFile(dir+"/s3.json", []byte(identities), 0o600))
	cmd := exec.Command("weed", "-logtostderr", "server", "-dir="+dir, "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false",
		"-master.volumeSizeLimitMB=64", "-volume.max=100", "-s3", "-s3.config="+dir+"/s3.json", "-s3.port.iceberg=0",
		"-s3.localSocket="+dir+"/s3.sock", "-filer.localSocket="+dir+"/filer.sock")
	port := func(addr string) string { _, p, _ := net.SplitHostPort(addr); return p }
	cmd.Args = append(cmd.Args, "-s3.port="+port(s3))
	for _, flag := range []string{"master.port", "master.port.grpc", "volume.port", "volume.port.grpc", "filer.port", "filer.port.grpc", "s3.port.grpc"} {
		cmd.Args = append(cmd.Args, "-"+flag+"="+port(process.FreeAddr()))
	}
	cmd.Dir, cmd.Env = dir, []string{"HOME=" + dir}
	server, err := process.Start(cmd, dir+"/log")
	testutil.Must(t, err)
	defer func() {
		if server.Kill(); t.Failed() {
			t.Log(process.Log(dir+"/log").Tail(0, 30))
		}
	}()

	useS3(t, "http://"+s3)
	testutil.EventuallyOK(t, "the bucket exists", func() error {
		return newBucket("backups").client.MakeBucket(t.Context(), "backups", minio.MakeBucketOptions{})
	})
	testDestination(t, "s3://backups/team a/rlstore")

	t.Setenv("AWS_SECRET_ACCESS_KEY", "wrong")
	_, err = newBucket("backups").list(t.Context())
	testutil.Contains(t, "the error", fmt.Sprint(err), "SignatureDoesNotMatch")
}
