//go:build check

package sdk

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// A visit is a row of the table that examples/application must answer alike in each language.
type visit struct {
	times          int
	route, body    string // USER in the route stands for the user
	user, tier     string
	status         int
	limit, remains int // X-RateLimit-Limit and -Remaining after the last time; a limit of 0 means no such headers
}

var (
	kibibytes = func(n int) string { return strings.Repeat("x", n<<10) }

	whileHealthy = []visit{
		{3, "GET /search", "", "ann", "", 200, 3, 0},
		{27, "GET /search", "", "ann", "", 429, 3, 0},
		{5, "GET /search", "", "bob", "pro", 200, 100, 95},
		{3, "POST /signup", "", "", "", 200, 3, 0},
		{1, "POST /signup", "", "", "", 429, 3, 0},
		{7, "POST /login/USER", "open sesame", "ann", "", 200, 5, 4},
		{4, "POST /login/USER", "guess", "ann", "", 403, 5, 1},
		{1, "POST /login/USER%20", "guess", "ANN", "", 403, 5, 0},
		{1, "POST /login/USER", "open sesame", "ann", "", 429, 5, 0},
		{7, "POST /login/USER", "open sesame", "bob", "", 200, 20, 0},
		{1, "POST /login/USER", "open sesame", "bob", "", 429, 20, 0},
		{1, "POST /uploads", kibibytes(7), "ann", "", 200, 10, 3},
		{1, "POST /uploads", kibibytes(4), "ann", "", 429, 10, 3},
		{1, "POST /uploads", kibibytes(11), "ann", "", 400, 4, 1},
		{1, "POST /notes", "", "ann", "", 200, 4, 0},
		{1, "POST /notes", "", "ann", "", 429, 4, 0},
		{1, "POST /exports", "pdf", "ann", "", 501, 1, 0},
		{2, "POST /exports", "csv", "ann", "", 200, 1, 0},
		{1, "POST /exports", "csv", "ann", "", 429, 3, 0},
	}
	whileTheLeaderDies = []visit{
		{4, "POST /notes", "", "cat", "", 200, 4, 0},
		{2, "POST /notes", "", "cat", "", 429, 4, 0},
		{5, "GET /search", "", "bob", "pro", 200, 100, 90},
	}
	whileAllAreDown = []visit{
		{5, "GET /search", "", "ann", "", 200, 0, 0},
		{5, "POST /login/USER", "open sesame", "cat", "", 503, 0, 0},
		{5, "POST /notes", "", "dan", "", 503, 0, 0},
	}
	// What was served, but for the export that failed and the searches in the outage.
	billed = map[string]int64{"ann": 3 + 1 + 1 + 2, "bob": 5 + 5 + 1, "cat": 4, "dan": 0}
)

// application is the example in one language. It has users and an address of its own.
type application struct{ name, url, address string }

func TestTheApplicationAnswersAlikeInEachLanguage(t *testing.T) {
	needPython(t, "fastapi")
	g := openGuide(t, "limit-an-application.md", 3)
	apps := startApplications(t, g)
	wantAlike(t, apps, whileHealthy)
	for _, app := range apps {
		app.wantOneExportAtATime(t, g.cluster)
	}

	leader := g.cluster.leader(t, "cat-go")
	leader.Proc.Kill()
	wantAlike(t, apps, whileTheLeaderDies)

	g.cluster.nodes.Kill()
	wantAlike(t, apps, whileAllAreDown)

	testutil.Must(t, leader.Start())
	testutil.Eventually(t, "searches go on until a node that is starting decides them", func() bool {
		for _, app := range apps {
			response, _ := app.send(t, visit{route: "GET /search", user: "ann"})
			testutil.Equal(t, app.name+": a search", response.StatusCode, http.StatusOK)
		}
		status, _ := request(leader, "", "GET", "/readyz?outage=ok", nil, nil)
		return status == http.StatusOK
	})

	g.cluster.heal(t)
	used := map[string]int64{}
	var usage api.UsageList
	g.cluster.must(t, "GET", "/v1/usage?policy=notes/quota&window=all", nil, &usage)
	for _, row := range usage.Usage {
		used[row.Key] += row.Used
	}
	for _, app := range apps {
		for user, want := range billed {
			testutil.Equal(t, "the bill of "+user+" in "+app.name, used[user+"-"+app.name], want)
		}
		testutil.Eventually(t, app.name+" limits again", func() bool {
			response, _ := app.send(t, visit{route: "GET /search", user: "ann"})
			return response.StatusCode == http.StatusTooManyRequests
		})
	}
}

const applicationDir = "../examples/application/"

func startApplications(t *testing.T, g *guide) []application {
	script := testutil.ReadFile(t, applicationDir+"server.mjs")
	module := testutil.ReadFile(t, applicationDir+"server.py")
	for _, block := range regexp.MustCompile("(?s)```(js|python)\n(.*?)```").FindAllStringSubmatch(g.page, -1) {
		testutil.Contains(t, "the example", map[string]string{"js": script, "python": module}[block[1]], block[2])
	}
	g.write("server.mjs", script)
	g.write("server.py", module)
	g.apply(testutil.ReadFile(t, applicationDir+"policies.yaml"))
	program, err := process.Build("examples/application")
	testutil.Must(t, err)

	var apps []application
	for name, command := range map[string]string{
		"go": program, "express": "node server.mjs", "fastapi": g.python + " -m uvicorn server:app --port $0",
	} {
		url := g.serveApplication(g.cluster.nodes.URLs(), command)
		apps = append(apps, application{name, url, fmt.Sprint("192.0.2.", 1+len(apps))})
	}
	return apps
}

// serveApplication runs a shell command in which $0 is the port, and returns the application's URL.
func (g *guide) serveApplication(endpoints []string, command string) string {
	return g.serve("env", "RLSTORE_ENDPOINTS="+strings.Join(endpoints, ","), "RLSTORE_TOKEN="+rootToken,
		"sh", "-c", "PORT=$0 exec "+command)
}

func (a application) request(t *testing.T, v visit) *http.Request {
	user := v.user + "-" + a.name
	method, path, _ := strings.Cut(strings.ReplaceAll(v.route, "USER", user), " ")
	r, err := http.NewRequest(method, a.url+path, strings.NewReader(v.body))
	testutil.Must(t, err)
	r.Header = http.Header{"X-Forwarded-For": {a.address}, "X-User": {user}, "X-Tier": {v.tier}}
	r.Close = true
	return r
}

func (a application) send(t *testing.T, v visit) (_ *http.Response, body string) {
	response, err := process.HTTPClient.Do(a.request(t, v))
	testutil.Must(t, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	testutil.Must(t, err)
	return response, string(text)
}

// times finds the numbers in RateLimit that depend on when a request was sent.
var times = regexp.MustCompile(`;[tw]=\d+`)

// wantAlike sends each visit to all applications.
func wantAlike(t *testing.T, apps []application, visits []visit) {
	for _, v := range visits {
		for i := range v.times {
			var answers []string
			for _, app := range apps {
				what := fmt.Sprintf("%s: %s of %s, time %d", app.name, v.route, v.user, i+1)
				response, body := app.send(t, v)
				testutil.Equal(t, what, response.StatusCode, v.status)
				h := response.Header
				tightest := fmt.Sprint(h.Values("X-RateLimit-Limit"), h.Values("X-RateLimit-Remaining"))
				if v.limit == 0 {
					testutil.Equal(t, what+": X-RateLimit", tightest, "[] []")
				} else if i == v.times-1 {
					testutil.Equal(t, what+": X-RateLimit", tightest, fmt.Sprintf("[%d] [%d]", v.limit, v.remains))
				}
				if v.status == http.StatusTooManyRequests {
					wantResetAfterWait(t, what, response)
				}
				if v.status == http.StatusTooManyRequests && v.route == "POST /signup" {
					testutil.Equal(t, what, body, "An address can create 3 accounts an hour.")
				}
				limits := times.ReplaceAllString(fmt.Sprint(h.Values("RateLimit")), "")
				answers = append(answers, fmt.Sprint(h.Values("RateLimit-Policy"), limits, tightest, len(h["Retry-After"])))
			}
			if len(slices.Compact(slices.Clone(answers))) > 1 {
				t.Errorf("%s of %s, time %d: the headers of %v differ:\n%s", v.route, v.user, i+1, apps, strings.Join(answers, "\n"))
			}
		}
	}
}

// wantResetAfterWait checks that a denial's reset is the Unix time at which its wait ends.
func wantResetAfterWait(t *testing.T, what string, response *http.Response) {
	wait, _ := strconv.ParseInt(response.Header.Get("Retry-After"), 10, 64)
	reset, _ := strconv.ParseInt(response.Header.Get("X-RateLimit-Reset"), 10, 64)
	now := time.Now().Unix()
	testutil.Between(t, what+": Retry-After", wait, 60, 24*3600)
	testutil.Between(t, what+": the reset less Retry-After", reset-wait, now-30, now+1)
}

// wantOneExportAtATime begins an export of bob's, whose handler then waits for its body.
func (a application) wantOneExportAtATime(t *testing.T, c *cluster) {
	conn, err := net.Dial("tcp", strings.TrimPrefix(a.url, "http://"))
	testutil.Must(t, err)
	defer conn.Close()
	fmt.Fprintf(conn, "POST /exports HTTP/1.1\r\nHost: notes\r\nX-Forwarded-For: %s\r\nX-User: bob-%s\r\n"+
		"Content-Length: 3\r\n\r\nc", a.address, a.name)
	testutil.Eventually(t, a.name+" runs the export", func() bool {
		var state api.PeekResponse
		c.must(t, "POST", "/v1/peek", api.KeyRequest{Policy: "notes/exports", Key: "bob-" + a.name}, &state)
		return state.Remaining == 0
	})
	response, _ := a.send(t, visit{route: "POST /exports", body: "csv", user: "bob"})
	testutil.Equal(t, a.name+": a second export", response.StatusCode, http.StatusTooManyRequests)
	io.WriteString(conn, "sv")
	response, err = http.ReadResponse(bufio.NewReader(conn), nil)
	testutil.Must(t, err)
	defer response.Body.Close()
	testutil.Equal(t, a.name+": the first export", response.StatusCode, http.StatusOK)
}
