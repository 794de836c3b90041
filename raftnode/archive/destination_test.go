package archive

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

const keyID, secretKey = "AKIATESTONLY", "not-for-any-log"

// useS3 points the variables at a server on loopback, whatever the machine has.
func useS3(t *testing.T, url string) {
	for _, v := range os.Environ() {
		if name, _, _ := strings.Cut(v, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	t.Setenv("AWS_ENDPOINT_URL", url)
	t.Setenv("AWS_ACCESS_KEY_ID", keyID)
	t.Setenv("AWS_SECRET_ACCESS_KEY", secretKey+"\n")
}

func serve(t *testing.T, h http.Handler) {
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	useS3(t, server.URL)
}

func fakeS3(t *testing.T) http.Handler {
	backend := s3mem.New()
	testutil.Must(t, backend.CreateBucket("backups"))
	return gofakes3.New(backend).Server()
}

// testDestination checks what the archive relies on. neighbor is below the same directory or prefix.
func testDestination(t *testing.T, to string) {
	ctx, dest, neighbor := t.Context(), newDestination(to, "n1"), newDestination(to+"/rlstore-below", "n1")
	name, content := nameOf(ours, time.Now()), make([]byte, 17<<20) // more than a part of an upload
	rand.Read(content)
	wantFiles := func(want map[string]int64) {
		t.Helper()
		files, err := dest.list(ctx)
		testutil.Must(t, err)
		testutil.Equal(t, "the backups", fmt.Sprint(backupsAmong(files)), fmt.Sprint(backupsAmong(want)))
	}
	wantFiles(nil)
	testutil.Must(t, neighbor.put(ctx, nameOf(theirs, time.Now()), sectionOf(content[:1])))
	testutil.Must(t, dest.put(ctx, name, sectionOf(content)))
	wantFiles(map[string]int64{name: int64(len(content))})

	file, err := dest.open(ctx, name)
	testutil.Must(t, err)
	defer file.Close()
	read, err := io.ReadAll(file)
	testutil.Must(t, err)
	testutil.Equal(t, "the content is the same", bytes.Equal(read, content), true)

	testutil.Must(t, dest.remove(ctx, name))
	testutil.Must(t, dest.remove(ctx, name))
	wantFiles(nil)
	_, err = dest.open(ctx, name)
	testutil.ErrorIs(t, "opening it now", err, fs.ErrNotExist)

	cutOff := io.NewSectionReader(brokenAfter{1 << 20}, 0, 2<<20)
	testutil.Equal(t, "an upload that breaks off fails", dest.put(ctx, name, cutOff) != nil, true)
	wantFiles(nil)
}

type brokenAfter struct{ bytes int64 }

func (b brokenAfter) ReadAt(p []byte, offset int64) (int, error) {
	if offset >= b.bytes {
		return 0, io.ErrClosedPipe
	}
	return len(p), nil
}

func TestADirectoryKeepsWholeFiles(t *testing.T) {
	testDestination(t, filepath.Join(t.TempDir(), "new"))
}

func TestABucketKeepsWholeFiles(t *testing.T) {
	serve(t, fakeS3(t))
	testDestination(t, "s3://backups/team a/rlstore")
}

func TestAWebIdentityGetsItsCredentials(t *testing.T) {
	s3, tokenFile := fakeS3(t), filepath.Join(t.TempDir(), "token")
	testutil.Must(t, os.WriteFile(tokenFile, []byte("jwt"), 0o600))
	serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodPost && r.FormValue("WebIdentityToken") == "jwt":
			io.WriteString(w, `<AssumeRoleWithWebIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><AssumeRoleWithWebIdentityResult>
<Credentials><AccessKeyId>id</AccessKeyId><SecretAccessKey>key</SecretAccessKey><SessionToken>session</SessionToken>
<Expiration>2100-01-01T00:00:00Z</Expiration></Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`)
		case r.Header.Get("X-Amz-Security-Token") == "session":
			s3.ServeHTTP(w, r)
		default:
			w.WriteHeader(http.StatusForbidden)
		}
	}))
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", tokenFile)
	t.Setenv("AWS_ROLE_ARN", "arn:aws:iam::1:role/backups")
	testutil.Must(t, newBucket("backups").put(t.Context(), nameOf(ours, time.Now()), sectionOf([]byte("x"))))
}

func TestErrorsOfS3SayWhyAndHaveNoCredentials(t *testing.T) {
	serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprintf(w, "<Error><Code>InvalidAccessKeyId</Code><Message>%s\nand %s are wrong.</Message></Error>", keyID, secretKey)
	}))
	problem := func() string {
		_, err := newBucket("backups").list(t.Context())
		return fmt.Sprint(err)
	}
	testutil.Equal(t, "refused", problem(), "InvalidAccessKeyId (status 403): $AWS_ACCESS_KEY_ID and $AWS_SECRET_ACCESS_KEY are wrong")
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	testutil.Contains(t, "without credentials", problem(), "set AWS_ACCESS_KEY_ID")
	t.Setenv("AWS_ENDPOINT_URL", "127.0.0.1:1")
	testutil.Contains(t, "without a scheme", problem(), "AWS_ENDPOINT_URL must be a URL")
}

func TestAListingOfABucketThatHangsFails(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	serve(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		cancel()
		<-r.Context().Done()
	}))
	_, err := newBucket("backups").list(ctx)
	testutil.ErrorIs(t, "the listing", err, context.Canceled)
}

func TestADestinationWithASecretIsRefusedWithoutRepeatingIt(t *testing.T) {
	for to, isValid := range map[string]bool{
		"backups": true, "/mnt/a:/b": true, "s3://bucket": true, "s3://bucket/a/b/": true,
		"s3://": false, "s3:/bucket": false, "gs://bucket": false, "https://s3.example.com/bucket": false,
		"s3://id:" + secretKey + "@bucket/x": false, "s3://id:a/" + secretKey + "@bucket": false, "s3://bucket?key=" + secretKey: false,
	} {
		err := CheckDestination(to)
		testutil.Equal(t, to+" is valid", err == nil, isValid)
		testutil.Equal(t, "the error has the secret", strings.Contains(fmt.Sprint(err), secretKey), false)
	}
}

func TestAPrivateCAIsTrustedOnlyWithItsBundle(t *testing.T) {
	server := httptest.NewTLSServer(fakeS3(t))
	defer server.Close()
	useS3(t, server.URL)
	_, err := newBucket("backups").list(t.Context())
	testutil.Contains(t, "the error", fmt.Sprint(err), "certificate")
	bundle := filepath.Join(t.TempDir(), "ca.pem")
	block := &pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}
	testutil.Must(t, os.WriteFile(bundle, pem.EncodeToMemory(block), 0o600))
	t.Setenv("AWS_CA_BUNDLE", bundle)
	_, err = newBucket("backups").list(t.Context())
	testutil.Must(t, err)
}

// With a region, signing a URL needs no network.
func TestRequestsGoToTheHostThatTheVariablesName(t *testing.T) {
	for _, c := range []struct{ endpoint, variable, value, want string }{
		{"", "AWS_USE_DUALSTACK_ENDPOINT", "", "backups.s3.eu-west-1.amazonaws.com"},
		{"", "AWS_USE_DUALSTACK_ENDPOINT", "true", "backups.s3.dualstack.eu-west-1.amazonaws.com"},
		{"https://s3.example.com", "AWS_S3_ADDRESSING_STYLE", "virtual", "backups.s3.example.com"},
	} {
		useS3(t, c.endpoint)
		t.Setenv("AWS_REGION", "eu-west-1")
		t.Setenv(c.variable, c.value)
		signed, err := newBucket("backups").client.PresignedGetObject(t.Context(), "backups", "file", time.Minute, nil)
		testutil.Must(t, err)
		testutil.Equal(t, "the host", signed.Host, c.want)
	}
}

// hostRecorder sends nothing.
type hostRecorder struct{ host string }

func (h *hostRecorder) RoundTrip(r *http.Request) (*http.Response, error) {
	h.host = r.URL.Host
	return nil, errors.New("no network")
}

func TestAWebIdentityAsksTheDefaultRegion(t *testing.T) {
	tokenFile := filepath.Join(t.TempDir(), "token")
	testutil.Must(t, os.WriteFile(tokenFile, []byte("jwt"), 0o600))
	for _, name := range []string{"AWS_ACCESS_KEY_ID", "AWS_REGION", "AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_STS"} {
		t.Setenv(name, "")
	}
	t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", tokenFile)
	t.Setenv("AWS_DEFAULT_REGION", "eu-north-1")
	creds, err := findCredentials()
	testutil.Must(t, err)
	asked := new(hostRecorder)
	creds.GetWithContext(&credentials.CredContext{Client: &http.Client{Transport: asked}})
	testutil.Equal(t, "the host", asked.host, "sts.eu-north-1.amazonaws.com")
}
