//go:build check

package sdk

import (
	"bufio"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/abuse"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

const (
	siteLimit    = 300      // requests per address in the example
	downloadSize = 16 << 20 // far more than the buffers of a socket hold
	waiters      = 300      // requests that one visitor queues

	// The most new connections to the node in a row. If requests overlap, the SDKs have up to 32 batches in flight.
	fewConnections  = abuse.Repeats - 1
	manyConnections = 32 + fewConnections
)

// A variant is the example in one language, with edits that add the routes in testdata/abuse and record its work.
type variant struct {
	name, extension, file string
	edits                 [][2]string
	command               func(g *guide) string // $0 is the port
}

var variants = []variant{
	{
		name: "go", file: "main", extension: ".go",
		edits: [][2]string{
			{"_ *http.Request) { io.WriteString", `r *http.Request) { record("served", r); io.WriteString`},
			{"return site(mux)", "addRoutes(mux, c, byUser, exports, quota); return site(mux)"},
		},
		command: func(g *guide) string {
			mustRun(g.t, ".", nil, "go", "build", "-o", g.dir+"/server", g.dir+"/main.go", g.dir+"/routes.go")
			return "./server"
		},
	},
	{
		name: "express", file: "server", extension: ".mjs",
		edits: [][2]string{
			{"const client =", `import { addRoutes, record } from "./routes.mjs"; const client =`},
			{`response.send("done")`, `{ record("served", request); response.send("done"); }`},
			{"const server =", "addRoutes(app, client, user, exports, quota, done); const server ="},
		},
		command: func(*guide) string { return "node server.mjs" },
	},
	{
		name: "fastapi", file: "server", extension: ".py",
		edits: [][2]string{
			{"import rlstore\n", "import rlstore, routes\n"},
			{"done() -> Response:", "done(request: Request) -> Response:\n    routes.record('served', request)"},
			{"else 501)\n", "else 501)\nroutes.add_routes(app, client, user, exports, quota, done)\n"},
		},
		command: func(g *guide) string { return g.python + " -m uvicorn server:app --no-access-log --port $0" },
	},
}

func TestTheApplicationWithstandsAnAbusiveVisitor(t *testing.T) {
	needPython(t, "fastapi")
	var languages sync.WaitGroup
	for _, v := range variants {
		languages.Go(func() { t.Run(v.name, func(t *testing.T) { startSite(t, v).tryAllRows(t) }) })
	}
	languages.Wait()
}

func (s *site) tryAllRows(t *testing.T) {
	policies := testutil.ReadFile(t, applicationDir+"policies.yaml")
	siteRate := fmt.Sprintf("rate: %d, per: 5m", siteLimit)
	s.guide.apply(replaceOnce(t, policies, siteRate, fmt.Sprintf("rate: %d, per: 24h", siteLimit))) // no refills
	s.row(t, "made-up users", manyConnections, s.tryMadeUpUsers)

	// From here on, the site-wide limit would deny the abuser's neighbors, and hide what the routes' limits do.
	s.guide.apply(replaceOnce(t, policies, siteRate, "rate: 1000000, per: 5m"))
	s.guide.apply(testutil.ReadFile(t, "testdata/abuse/policies.yaml"))
	for _, row := range abuse.Table {
		if row.Name == "flood" {
			row.Send = smallFlood
		}
		connections := int64(fewConnections)
		if row.Send != nil {
			connections = manyConnections
		}
		s.row(t, row.Name, connections, func(t *testing.T) { s.tryRoutes(t, row) })
	}
	for name, reader := range slowReaders {
		s.row(t, name, manyConnections, func(t *testing.T) { s.trySlowReader(t, reader) })
	}
	s.row(t, "takes that wait in vain", manyConnections, s.tryWaitingInVain)
	s.row(t, "takes that get their turns", manyConnections, s.tryWaitingForTurns)
}

// smallFlood saves 20 seconds, which FastAPI would need for the table's flood.
func smallFlood(v abuse.Visitor, r abuse.Request, _ <-chan struct{}) []abuse.Response {
	return v.Flood(r, 400)
}

// A site is a running variant with a node of its own.
type site struct {
	guide   *guide
	addr    string
	opened  atomic.Int64 // connections to the node
	records string       // a file with a JSON line for each step that a request has reached
	skipped int          // bytes of records from earlier rows
}

func startSite(t *testing.T, v variant) *site {
	g := openGuide(t, "limit-an-application.md", 1)
	s := &site{guide: g, records: filepath.Join(g.dir, "records")}
	source := testutil.ReadFile(t, applicationDir+v.file+v.extension)
	for _, edit := range v.edits {
		source = replaceOnce(t, source, edit[0], edit[1])
	}
	g.write(v.file+v.extension, source)
	g.write("routes"+v.extension, testutil.ReadFile(t, "testdata/abuse/routes"+v.extension))

	// The node advertises the relay, or else the Go client would bypass it.
	node := g.cluster.nodes[0]
	relay := s.countConnections(t, node.HTTP)
	node.Proc.Kill()
	node.Args = append(node.Args, "--http-advertise="+relay)
	g.cluster.heal(t)

	url := g.serveApplication([]string{"http://" + relay}, v.command(g)+" >records")
	s.addr = strings.TrimPrefix(url, "http://")
	return s
}

func replaceOnce(t *testing.T, text, old, replacement string) string {
	if n := strings.Count(text, old); n != 1 {
		t.Fatalf("the example has %q %d times instead of once; update this test's edits", old, n)
	}
	return strings.Replace(text, old, replacement, 1)
}

// countConnections returns an address that leads to target. Unlike a [relay], it passes the Go client's streams.
func (s *site) countConnections(t *testing.T, target string) string {
	listener, err := net.Listen("tcp", process.FreeAddr())
	testutil.Must(t, err)
	t.Cleanup(func() { listener.Close() })
	go func() {
		for {
			near, err := listener.Accept()
			if err != nil {
				return
			}
			s.opened.Add(1)
			far, err := net.Dial("tcp", target)
			if err != nil {
				near.Close()
				continue
			}
			new(process.Link).Join(t.Context(), near, far)
		}
	}()
	return listener.Addr().String()
}

func (s *site) row(t *testing.T, name string, mostConnections int64, try func(*testing.T)) {
	t.Run(name, func(t *testing.T) {
		s.opened.Store(0)
		s.forgetRecords(t)
		try(t)
		testutil.Between(t, "new connections to the node", s.opened.Load(), 0, mostConnections)
	})
}

func (s *site) forgetRecords(t *testing.T) { s.skipped = len(s.wholeLines(t)) }

func (s *site) wholeLines(t *testing.T) string {
	text := testutil.ReadFile(t, s.records)
	return text[:strings.LastIndex(text, "\n")+1]
}

// reached counts the requests that have reached a step, including those whose responses nobody has read.
func (s *site) reached(t *testing.T, step string) (byUser, byAddress map[string]int64) {
	byUser, byAddress = map[string]int64{}, map[string]int64{}
	for line := range strings.Lines(s.wholeLines(t)[s.skipped:]) {
		var record struct{ Step, User, Address string }
		testutil.Must(t, json.Unmarshal([]byte(line), &record))
		if record.Step == step {
			byUser[record.User]++
			byAddress[record.Address]++
		}
	}
	return byUser, byAddress
}

func (s *site) served(t *testing.T, user string) int64 {
	byUser, _ := s.reached(t, "served")
	return byUser[user]
}

// charged returns the tokens that are missing from the user's bucket.
func (s *site) charged(t *testing.T, policy, user string) int64 {
	var state api.PeekResponse
	s.guide.cluster.must(t, "POST", "/v1/peek", api.KeyRequest{Policy: policy, Key: user}, &state)
	return state.Limit - state.Remaining
}

func getAs(user, path string) abuse.Request {
	return abuse.Request{Path: path, Headers: []string{"X-User: " + user}}
}

// wantOthersServed sends requests as new users, from the abuser's address and from another one.
func (s *site) wantOthersServed(t *testing.T, abuser abuse.Visitor, path string, times int) {
	t.Helper()
	for where, v := range map[string]abuse.Visitor{"the same": abuser, "another": abuse.NewVisitor(s.addr)} {
		got := v.Statuses(getAs(rand.Text(), path), times)
		want := "[" + strings.TrimSpace(strings.Repeat("200 ", times)) + "]"
		testutil.Equal(t, path+" for another user at "+where+" address", got, want)
	}
}

// tryMadeUpUsers has a new user for each request, so only the site-wide limit can stop it.
func (s *site) tryMadeUpUsers(t *testing.T) {
	abuser := abuse.NewVisitor(s.addr)
	for range 12 { // a connection times out after a minute, which a busy machine would need for all of them
		abuser.Pipeline(getAs("RANDOM", "/search"), siteLimit/6)
	}
	_, byAddress := s.reached(t, "served")
	testutil.Equal(t, "requests served to the abuser", byAddress[abuser.IP.String()], siteLimit)
	got := abuse.NewVisitor(s.addr).Statuses(getAs(rand.Text(), "/search"), abuse.Limit+1)
	testutil.Equal(t, "another visitor", got, "[200 200 200 429]")
	testutil.Equal(t, "the application uses the relay", s.opened.Load() > 0, true)
}

// tryRoutes runs a row of the table. The handler's records show more than the responses that Try counts.
func (s *site) tryRoutes(t *testing.T, row abuse.Row) {
	abuse.Route{Site: s.addr, Path: "/search", KeyHeader: "X-User"}.Try(t, row)
	byUser, _ := s.reached(t, "served")
	for user, served := range byUser {
		testutil.Between(t, fmt.Sprintf("searches served to %.40q", user), served, 1, abuse.Limit)
		if user != "" { // such requests are charged to their address
			charged := s.charged(t, "notes/search-free", user)
			testutil.Between(t, fmt.Sprintf("searches charged to %.40q", user), charged, served, abuse.Limit)
		}
	}
	if row.OwnKeys {
		return
	}

	s.forgetRecords(t)
	abuse.Route{Site: s.addr, Method: "POST", Path: "/signup"}.Try(t, row)
	_, byAddress := s.reached(t, "served")
	for address, served := range byAddress {
		testutil.Between(t, "signups served to "+address, served, 1, abuse.Limit)
	}
}

// A slowReader stops reading after the headers of a download, which has the limits of the example's exports.
type slowReader struct {
	path      string
	pipelined int  // further requests on its connection
	finishes  bool // it reads the rest later, instead of hanging up
}

var slowReaders = map[string]slowReader{
	"slow download":                    {path: "/download", finishes: true},
	"slow stream":                      {path: "/download?streamed", finishes: true},
	"abandoned download":               {path: "/download"},
	"abandoned stream":                 {path: "/download?streamed"},
	"slow download ahead of many more": {path: "/download", pipelined: 20},
}

func (s *site) trySlowReader(t *testing.T, reader slowReader) {
	abuser, user := abuse.NewVisitor(s.addr), rand.Text()
	download := getAs(user, reader.path)
	for range abuse.Limit {
		conn := sendOnly(t, abuser, strings.Repeat(abuser.Text(download), 1+reader.pipelined))
		body := awaitDownload(t, conn)
		s.wantOthersServed(t, abuser, reader.path, 1)
		testutil.Equal(t, "more downloads while one is unread", abuser.Statuses(download, 3), "[429 429 429]")
		if reader.finishes {
			size, err := io.Copy(io.Discard, body)
			testutil.Must(t, err)
			testutil.Equal(t, "the size of the download", size, downloadSize)
		}
		conn.Close()
		testutil.Eventually(t, "the permit is released", func() bool { return s.holdsNoPermit(t, user) })
	}
	testutil.Equal(t, "downloads beyond the daily limit", abuser.Statuses(download, 3), "[429 429 429]")
	testutil.Equal(t, "downloads served to the abuser", s.served(t, user), abuse.Limit)
	testutil.Equal(t, "downloads billed to the abuser", s.charged(t, "notes/quota", user), abuse.Limit)
}

// awaitDownload returns the unread body of the first response that isn't a denial. Express decides pipelined requests
// concurrently, so any of them may get the permit.
func awaitDownload(t *testing.T, conn net.Conn) io.Reader {
	for responses := bufio.NewReader(conn); ; {
		response, err := http.ReadResponse(responses, nil)
		testutil.Must(t, err)
		if response.StatusCode != http.StatusTooManyRequests {
			testutil.Equal(t, "the abuser's download", response.StatusCode, http.StatusOK)
			return response.Body
		}
		io.Copy(io.Discard, response.Body)
	}
}

func (s *site) holdsNoPermit(t *testing.T, user string) bool {
	var state api.PeekResponse
	s.guide.cluster.must(t, "POST", "/v1/peek", api.KeyRequest{Policy: "notes/exports", Key: user}, &state)
	for _, limit := range state.Limits {
		if limit.Name == "running" {
			return limit.Remaining == limit.Limit
		}
	}
	return false
}

func sendOnly(t *testing.T, v abuse.Visitor, requests string) net.Conn {
	conn, err := v.Dial()
	testutil.Must(t, err)
	t.Cleanup(func() { conn.Close() })
	_, err = io.WriteString(conn, requests)
	testutil.Must(t, err)
	return conn
}

// queue sends each request on a connection of its own, and returns when all have reached the limit that waits.
func (s *site) queue(t *testing.T, v abuse.Visitor, user, path string) (conns []net.Conn) {
	before, _ := s.reached(t, "queued")
	for range waiters {
		conns = append(conns, sendOnly(t, v, v.Text(getAs(user, path))))
	}
	testutil.Eventually(t, "all requests are queued", func() bool {
		now, _ := s.reached(t, "queued")
		return now[user]-before[user] == waiters
	})
	return conns
}

// tryWaitingInVain queues twice, because giving up turns must not return the tokens of requests that were served.
func (s *site) tryWaitingInVain(t *testing.T) {
	const path = "/wait/rare-turns"
	abuser, user := abuse.NewVisitor(s.addr), rand.Text()
	for range 2 {
		conns := s.queue(t, abuser, user, path)
		testutil.Eventually(t, "the burst is served", func() bool { return s.served(t, user) >= abuse.Limit })
		s.wantOthersServed(t, abuser, path, abuse.Limit)
		s.wantOthersServed(t, abuser, "/search", abuse.Limit)
		for _, conn := range conns {
			conn.Close()
		}
	}
	s.wantOthersServed(t, abuser, path, abuse.Limit)
	testutil.Equal(t, "requests served to the abuser", s.served(t, user), abuse.Limit)
}

// tryWaitingForTurns needs no clock, because a second limit with the same rate denies requests that come too early.
func (s *site) tryWaitingForTurns(t *testing.T) {
	const path = "/wait/frequent-turns"
	abuser, user := abuse.NewVisitor(s.addr), rand.Text()
	conns := s.queue(t, abuser, user, path)
	s.wantOthersServed(t, abuser, path, abuse.Limit)
	statuses := map[int]int{}
	for _, conn := range conns {
		response, err := http.ReadResponse(bufio.NewReader(conn), nil)
		testutil.Must(t, err)
		statuses[response.StatusCode]++
	}
	testutil.Equal(t, "the abuser's responses", fmt.Sprint(statuses), fmt.Sprintf("map[200:%d]", waiters))
}
