package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/security/certs"
)

// maxSinglePut is below S3's limit of 5 GiB. Unlike an upload in parts, a single request leaves nothing behind if the node dies.
const maxSinglePut = 4 << 30

// bucket is a destination in S3, or at a provider with the same API.
type bucket struct {
	name, prefix string // the prefix is empty, or ends with a slash
	client       *minio.Client
	err          error // why there is no client; that must not keep a node from starting
}

func splitBucket(path string) (name, prefix string, _ error) {
	name, prefix, _ = strings.Cut(path, "/")
	if strings.ContainsAny(path, "@?") || strings.Contains(name, ":") || s3utils.CheckValidBucketName(name) != nil {
		return "", "", errors.New("use s3://BUCKET/PREFIX, and put the endpoint and the credentials into AWS_ENDPOINT_URL, " +
			"AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
	}
	if prefix = strings.Trim(prefix, "/"); prefix != "" {
		prefix += "/"
	}
	return name, prefix, nil
}

func newBucket(path string) *bucket {
	b := new(bucket)
	if b.name, b.prefix, b.err = splitBucket(path); b.err == nil {
		b.client, b.err = newS3Client()
	}
	return b
}

func newS3Client() (*minio.Client, error) {
	endpoint, err := url.Parse(cmp.Or(endpointOf("S3"), "https://s3.amazonaws.com"))
	if err != nil || endpoint.Scheme != "http" && endpoint.Scheme != "https" || strings.Trim(endpoint.Path, "/") != "" {
		return nil, errors.New("AWS_ENDPOINT_URL must be a URL without a path, such as https://s3.example.com")
	}
	creds, err := findCredentials()
	if err != nil {
		return nil, err
	}
	transport, err := newTransport()
	if err != nil {
		return nil, err
	}
	lookups := map[string]minio.BucketLookupType{
		"": minio.BucketLookupAuto, "auto": minio.BucketLookupAuto,
		"path": minio.BucketLookupPath, "virtual": minio.BucketLookupDNS,
	}
	lookup, ok := lookups[os.Getenv("AWS_S3_ADDRESSING_STYLE")]
	if !ok {
		return nil, errors.New("AWS_S3_ADDRESSING_STYLE must be auto, path or virtual")
	}
	client, err := minio.New(endpoint.Host, &minio.Options{
		Transport: transport, BucketLookup: lookup,
		Creds: creds, Secure: endpoint.Scheme == "https", Region: region(),
		MaxRetries: 3, // the schedule repeats what fails, and status should show why soon
	})
	if err != nil {
		return nil, err
	}
	// By default, minio-go rewrites AWS hosts to dual-stack names, which private endpoints lack.
	wantsDualStack := strings.EqualFold(os.Getenv("AWS_USE_DUALSTACK_ENDPOINT"), "true")
	client.SetS3EnableDualstack(wantsDualStack || strings.Contains(endpoint.Host, ".dualstack."))
	return client, nil
}

// newTransport trusts the certificates in AWS_CA_BUNDLE instead of the system's, as AWS's own tools do.
func newTransport() (*http.Transport, error) {
	transport, err := minio.DefaultTransport(true)
	file := os.Getenv("AWS_CA_BUNDLE")
	if err != nil || file == "" {
		return transport, err
	}
	transport.TLSClientConfig.RootCAs, err = certs.LoadPool(file)
	if err != nil {
		return nil, fmt.Errorf("AWS_CA_BUNDLE: %w", err)
	}
	return transport, nil
}

func region() string { return cmp.Or(os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION")) }

func endpointOf(service string) string {
	return cmp.Or(os.Getenv("AWS_ENDPOINT_URL_"+service), os.Getenv("AWS_ENDPOINT_URL"))
}

// findCredentials chooses one source, so that its errors are not hidden behind a chain of others.
func findCredentials() (*credentials.Credentials, error) {
	switch {
	case os.Getenv("AWS_ACCESS_KEY_ID") != "" && os.Getenv("AWS_SECRET_ACCESS_KEY") != "":
		return credentials.NewStaticV4(secret("AWS_ACCESS_KEY_ID"), secret("AWS_SECRET_ACCESS_KEY"), secret("AWS_SESSION_TOKEN")), nil
	case os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE") != "":
		return credentials.New(&credentials.IAM{Endpoint: endpointOf("STS"), Region: region()}), nil
	case strings.EqualFold(os.Getenv("AWS_EC2_METADATA_DISABLED"), "false"): // also for the agents of ECS and EKS
		return credentials.NewIAM(""), nil
	}
	return nil, errors.New("there are no credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, " +
		"or AWS_EC2_METADATA_DISABLED=false for the machine's own role")
}

// secret returns a variable without the line break that a Kubernetes Secret often ends with.
func secret(name string) string { return strings.TrimSpace(os.Getenv(name)) }

// explain returns err without credentials, which a server may repeat in its answer.
func explain(err error) error {
	if err == nil || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return err
	}
	text := err.Error()
	if answer := minio.ToErrorResponse(err); answer.Code != "" {
		text = fmt.Sprintf("%s (status %d): %s", answer.Code, answer.StatusCode, text)
	}
	for _, name := range []string{"AWS_SESSION_TOKEN", "AWS_SECRET_ACCESS_KEY", "AWS_ACCESS_KEY_ID"} {
		if value := secret(name); value != "" {
			text = strings.ReplaceAll(text, value, "$"+name)
		}
	}
	return fmt.Errorf("%.300s", strings.TrimRight(strings.Join(strings.Fields(text), " "), "."))
}

func (b *bucket) list(ctx context.Context) (map[string]int64, error) {
	if b.err != nil {
		return nil, b.err
	}
	files := map[string]int64{}
	for object := range b.client.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: b.prefix + namePrefix}) {
		if object.Err != nil {
			return nil, explain(object.Err)
		}
		files[strings.TrimPrefix(object.Key, b.prefix)] = object.Size
	}
	return files, ctx.Err() // the listing just ends with ctx
}

// put sends an MD5 sum, the only check that all providers understand.
func (b *bucket) put(ctx context.Context, name string, content *io.SectionReader) error {
	_, err := b.client.PutObject(ctx, b.name, b.prefix+name, content, content.Size(), minio.PutObjectOptions{
		ContentType: api.MediaSnapshot, SendContentMd5: true, DisableContentSha256: true,
		DisableMultipart: content.Size() <= maxSinglePut,
	})
	return explain(err)
}

func (b *bucket) open(ctx context.Context, name string) (io.ReadCloser, error) {
	if b.err != nil {
		return nil, b.err
	}
	body, _, _, err := minio.Core{Client: b.client}.GetObject(ctx, b.name, b.prefix+name, minio.GetObjectOptions{})
	if minio.ToErrorResponse(err).Code == minio.NoSuchKey {
		return nil, fs.ErrNotExist
	}
	return body, explain(err)
}

func (b *bucket) remove(ctx context.Context, name string) error {
	err := b.client.RemoveObject(ctx, b.name, b.prefix+name, minio.RemoveObjectOptions{})
	if minio.ToErrorResponse(err).Code == minio.NoSuchKey {
		return nil
	}
	return explain(err)
}
