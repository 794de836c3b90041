//go:build check

package doctest

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/httpapi"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server"
	"github.com/rlstore/rlstore/server/config"
	"github.com/rlstore/rlstore/server/servertest"
)

const httpPage = "../../../docs/http-api.md"

func TestReferenceHasEveryRoute(t *testing.T) {
	var have, documented []string
	for _, r := range httpapi.Routes {
		have = append(have, r.Method+" "+r.Path+" "+r.Name+" "+string(r.Role))
	}
	for _, row := range TableRows(t, httpPage, "route") {
		documented = append(documented, strings.Join(append(row.Code(0), row.Code(1)[0], row[2]), " "))
	}
	CheckDocumented(t, httpPage, "route", have, documented)
}

func TestReferenceHasEveryProblemCode(t *testing.T) {
	var have, documented []string
	for _, c := range api.Codes {
		retryable := "no"
		if c.Retryable {
			retryable = "yes"
		}
		have = append(have, fmt.Sprintf("`%s` %d %s `%s`", c.Code, c.Status, retryable, c.Outcome))
	}
	for _, row := range TableRows(t, httpPage, "code") {
		documented = append(documented, strings.Join(row[:4], " "))
	}
	CheckDocumented(t, httpPage, "problem code", have, documented)
}

// startNode starts a cluster of one node and waits until it serves.
func startNode(t *testing.T) *server.Server {
	return servertest.Start(t, 1, config.Config{Shards: 1, AllowInlineLimits: true, BackupTo: t.TempDir()})[0]
}

// exchange is one example: a block with a request, and a block with its response.
type exchange struct {
	method, target string
	header         http.Header
	body           string

	wantStatus int
	wantHeader http.Header
	wantBody   string
}

// holdID is the id of a reservation or a permit. In a request, the test replaces it with the
// last id of that kind.
var holdID = regexp.MustCompile(`\b(rsv_|pmt_)[0-9a-z]+\b`)

const backupsPath = "/v1/snapshot/backups"

var backupName = regexp.MustCompile(`rlstore-[\w-]+\.snap`)

// awaitBackup returns the name of the node's first backup.
func awaitBackup(t *testing.T, node *server.Server) (name string) {
	testutil.Eventually(t, "there is a backup", func() bool {
		_, list := (&exchange{method: http.MethodGet, target: backupsPath}).send(t, node.HTTPURL())
		name = backupName.FindString(string(list))
		return name != ""
	})
	return name
}

var httpBlock = regexp.MustCompile("(?s)```http\n(.*?)\n```\n\n```http\n(.*?)\n```")

var commitObject = regexp.MustCompile(`"commit":\s*(\{[^}]*\})`)

// checkCommitOrder returns an error for each example whose commit is older than the one before it.
// The examples' cluster has one shard, so all commits are from the same log.
func checkCommitOrder(page string) error {
	var errs []error
	var last api.Commit
	for _, m := range httpBlock.FindAllStringSubmatch(page, -1) {
		request, _, _ := strings.Cut(m[1], "\n")
		if strings.HasPrefix(request, "GET /v1/denials") { // it lists earlier commits
			continue
		}
		for _, object := range commitObject.FindAllStringSubmatch(m[2], -1) {
			var commit api.Commit
			if err := json.Unmarshal([]byte(object[1]), &commit); err != nil {
				return fmt.Errorf("%s: %w", request, err)
			}
			if commit == (api.Commit{}) { // decided without the log
				continue
			}
			if commit.Index < last.Index {
				errs = append(errs, fmt.Errorf("%s: index falls from %d to %d", request, last.Index, commit.Index))
			}
			if commit.TimeNS < last.TimeNS {
				errs = append(errs, fmt.Errorf("%s: time_ns falls from %d to %d", request, last.TimeNS, commit.TimeNS))
			}
			last = commit
		}
	}
	return errors.Join(errs...)
}

// This sends the requests in docs/http-api.md to a new cluster, in order. The responses must match the page,
// except for volatile fields, and both requests and responses must match openapi.yaml. Every route must have
// an example, and the page's commits must be in order.
func TestHTTPExamplesMatchTheServer(t *testing.T) {
	t.Parallel()
	o := readOpenAPI(t)
	node := startNode(t)
	page := testutil.ReadFile(t, httpPage)
	oneRun := page // with -rewrite-pages: like page, but all commits and hold ids are from this run
	seen := map[string]bool{}
	ids := map[string]string{} // the last id of each kind
	var snapshot string        // the last snapshot that the server sent
	for _, m := range httpBlock.FindAllStringSubmatch(page, -1) {
		x := parseExample(t, m[1], m[2])
		x.target = holdID.ReplaceAllStringFunc(x.target, func(id string) string { return cmp.Or(ids[id[:4]], id) })
		if strings.HasPrefix(x.target, backupsPath) {
			x.target = backupName.ReplaceAllString(x.target, awaitBackup(t, node))
		}
		if x.body == "…" {
			x.body = snapshot
		}
		res, body := x.send(t, node.HTTPURL())
		if res.Header.Get("Content-Type") == api.MediaSnapshot {
			snapshot = string(body)
		}
		for _, id := range holdID.FindAllString(string(body), -1) {
			ids[id[:4]] = id
		}
		at := x.method + " " + x.target
		path, op := o.operation(x.method, x.target)
		if op != nil {
			seen[fmt.Sprint(op["operationId"])] = true
		}
		if err := o.checkExchange(x, res, body); err != nil {
			t.Errorf("%s (%s): %d %s\ndoes not match openapi.yaml: %v", at, path, res.StatusCode, body, err)
		}
		request := holdID.ReplaceAllStringFunc(m[1], func(id string) string { return cmp.Or(ids[id[:4]], id) })
		actual := "```http\n" + request + "\n```\n\n```http\n" + formatResponse(res, body, x.wantBody) + "\n```"
		err := x.checkResponse(res, body)
		if err != nil || commitObject.MatchString(m[0]) || holdID.MatchString(m[0]) {
			oneRun = strings.Replace(oneRun, m[0], actual, 1)
		}
		switch {
		case err == nil:
		case *Rewrite:
			page = strings.Replace(page, m[0], actual, 1)
		default:
			t.Errorf("%s: %v\nthe response was\n%s", at, err, formatResponse(res, body, ""))
		}
	}
	for _, r := range httpapi.Routes {
		if !seen[r.Name] {
			t.Errorf("%s has no example of the route %s", httpPage, r.Name)
		}
	}
	if *Rewrite {
		if checkCommitOrder(page) != nil { // it mixes the responses of several runs
			page = oneRun
		}
		testutil.Must(t, os.WriteFile(httpPage, []byte(page), 0o644))
	}
	if err := checkCommitOrder(page); err != nil {
		t.Errorf("the examples in %s run backward; correct them with -rewrite-pages:\n%v", httpPage, err)
	}
}

func parseExample(t *testing.T, request, answer string) *exchange {
	x := &exchange{}
	head, body, _ := strings.Cut(request, "\n\n")
	lines := strings.Split(head, "\n")
	if _, err := fmt.Sscan(lines[0], &x.method, &x.target); err != nil {
		t.Fatalf("%q is not a request line: %v", lines[0], err)
	}
	x.body, x.header = body, parseHeaders(lines[1:])
	if strings.HasPrefix(body, "{") { // the page says that once
		x.header.Set("Content-Type", api.MediaJSON)
	}
	head, x.wantBody, _ = strings.Cut(answer, "\n\n")
	lines = strings.Split(head, "\n")
	fmt.Sscanf(lines[0], "HTTP/1.1 %d", &x.wantStatus)
	x.wantHeader = parseHeaders(lines[1:])
	return x
}

func parseHeaders(lines []string) http.Header {
	h := http.Header{}
	for _, l := range lines {
		name, value, _ := strings.Cut(l, ": ")
		h[name] = append(h[name], value)
	}
	return h
}

func (x *exchange) send(t *testing.T, base string) (*http.Response, []byte) {
	req, err := http.NewRequestWithContext(t.Context(), x.method, base+x.target, strings.NewReader(x.body))
	testutil.Must(t, err)
	maps.Copy(req.Header, x.header)
	res, err := http.DefaultClient.Do(req)
	testutil.Must(t, err)
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	testutil.Must(t, err)
	if res.Header.Get("Content-Type") == api.MediaSnapshot {
		return res, body
	}
	return res, bytes.TrimSpace(body)
}

// shownHeaders are the response headers that the page shows.
var shownHeaders = []string{"Allow", "ETag", "Location", "RateLimit", "RateLimit-Policy", "Retry-After"}

// formatResponse formats a response for the page. If the page elided the body with "…" before, it stays elided.
func formatResponse(res *http.Response, body []byte, before string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "HTTP/1.1 %s", res.Status)
	if media := res.Header.Get("Content-Type"); len(body) > 0 && media != api.MediaJSON {
		fmt.Fprintf(&b, "\nContent-Type: %s", media)
	}
	for _, name := range shownHeaders {
		if v := res.Header.Get(name); v != "" {
			fmt.Fprintf(&b, "\n%s: %s", name, v)
		}
	}
	switch {
	case len(body) == 0:
	case before == "…":
		b.WriteString("\n\n…")
	default:
		b.WriteString("\n\n" + WrapJSON(body))
	}
	return b.String()
}

// volatileFields are the fields whose values change from run to run.
var volatileFields = []string{
	"index", "offset", "time_ns", "first", "last", "end", "disk_free_bytes", "disk_size_bytes",
	"bucket_memory_bytes", "affordable_bucket_memory_bytes",
	"at", "retry_after_ms", "reset_after_ms", "expires_in_ms", "age_ms", "wait_ms", "ttl_ms",
	"cluster_id", "http", "raft", "version", "go_version", "request_id", "term", "commit_index", "applied_index", "lag",
	"previous_backup",
	"destination", "size_bytes", "token", "created_at", "saved_at", "rejected", "reservation_id", "permit_id", "instance", "detail",
	"takes_per_second", "other_buckets", // a full bucket stays for a second
}

// checkResponse returns an error if a response differs from the page.
func (x *exchange) checkResponse(res *http.Response, body []byte) error {
	if res.StatusCode != x.wantStatus {
		return fmt.Errorf("the status is %d, want %d", res.StatusCode, x.wantStatus)
	}
	seconds := regexp.MustCompile(`;t=\d+`)
	for name, v := range x.wantHeader {
		got := seconds.ReplaceAllString(res.Header.Get(name), "")
		if want := seconds.ReplaceAllString(v[0], ""); got != want && name != "Retry-After" {
			return fmt.Errorf("the header %s is %q, want %q", name, got, want)
		}
	}
	if x.wantBody == "…" {
		return nil
	}
	if !strings.HasSuffix(res.Header.Get("Content-Type"), "json") {
		if got := string(body); got != x.wantBody {
			return fmt.Errorf("the body is %q", got)
		}
		return nil
	}
	var want, got any
	if err := errors.Join(json.Unmarshal([]byte(x.wantBody), &want), json.Unmarshal(body, &got)); err != nil {
		return err
	}
	if !reflect.DeepEqual(withoutVolatile(got), withoutVolatile(want)) {
		return fmt.Errorf("the body is\n%v\nwant\n%v", got, want)
	}
	return nil
}

// withoutVolatile returns a JSON value in which each volatile field is replaced by its type.
func withoutVolatile(v any) any {
	switch v := v.(type) {
	case map[string]any:
		if v["raft"] != nil {
			delete(v, "backups") // of a node, which may not have saved the first one yet
		}
		if list, _ := v["backups"].([]any); len(list) > 1 {
			v["backups"] = list[:1] // their number depends on the time that the examples take
		}
		for name, field := range v {
			v[name] = withoutVolatile(field)
			if slices.Contains(volatileFields, name) || name == "name" && backupName.MatchString(fmt.Sprint(field)) {
				v[name] = fmt.Sprintf("%T", field)
			}
		}
	case []any:
		for _, element := range v {
			withoutVolatile(element)
		}
	}
	return v
}
