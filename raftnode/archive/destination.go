// Package archive saves scheduled backups of a cluster to a directory or to S3, and prunes old ones. The destination is
// the only record of which backups exist, so nodes that share it exchange no messages about backups. See
// docs/decisions/0045.
package archive

import (
	"cmp"
	"context"
	"errors"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
)

// A destination stores files by name. Its methods return when ctx ends, even if the destination hangs.
type destination interface {
	// list returns the size of each file. It may omit those that don't begin with namePrefix.
	list(ctx context.Context) (map[string]int64, error)
	// put stores a file. It has its name only once it is complete.
	put(ctx context.Context, name string, content *io.SectionReader) error
	// open returns [fs.ErrNotExist] if there is no such file.
	open(ctx context.Context, name string) (io.ReadCloser, error)
	// remove succeeds if another node was faster.
	remove(ctx context.Context, name string) error
}

const s3Scheme = "s3://"

// CheckDestination returns an error unless to is a path or s3://BUCKET/PREFIX. The error doesn't repeat to, which may have a secret.
func CheckDestination(to string) error {
	if path, isS3 := strings.CutPrefix(to, s3Scheme); isS3 {
		_, _, err := splitBucket(path)
		return err
	}
	if scheme, _, ok := strings.Cut(to, ":/"); ok && !strings.Contains(scheme, "/") {
		return errors.New("use a directory or s3://BUCKET/PREFIX; for a provider other than AWS, also set AWS_ENDPOINT_URL")
	}
	return nil
}

func newDestination(to, node string) destination {
	if path, isS3 := strings.CutPrefix(to, s3Scheme); isS3 {
		return newBucket(path)
	}
	return newDirectory(to, node)
}

const (
	namePrefix = "rlstore-"
	nameTime   = "20060102T150405Z"
)

var namePattern = regexp.MustCompile(`^` + namePrefix + `([0-9a-f]{32})-(\d{8}T\d{6}Z)\.snap$`)

func nameOf(cluster string, at time.Time) string {
	return namePrefix + cluster + "-" + at.UTC().Format(nameTime) + ".snap"
}

func parseName(name string) (b api.Backup, ok bool) {
	parts := namePattern.FindStringSubmatch(name)
	if parts == nil {
		return b, false
	}
	at, err := time.Parse(nameTime, parts[2])
	return api.Backup{Name: name, ClusterID: parts[1], SavedAt: at}, err == nil
}

// backupsAmong returns the files that have a backup's name, the oldest first.
func backupsAmong(files map[string]int64) []api.Backup {
	backups := []api.Backup{}
	for name, size := range files {
		if b, ok := parseName(name); ok {
			b.SizeBytes = size
			backups = append(backups, b)
		}
	}
	slices.SortFunc(backups, func(a, b api.Backup) int {
		return cmp.Or(a.SavedAt.Compare(b.SavedAt), strings.Compare(a.Name, b.Name))
	})
	return backups
}
