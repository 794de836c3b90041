//go:build check

package edgeproxy

import (
	"bufio"
	"compress/gzip"
	"crypto/sha256"
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/net/websocket"

	"github.com/rlstore/rlstore/cluster-test/abuse"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// A visit uses a site, and describes what happened.
type visit func(t *testing.T, addr string) string

// anySize lets uploads through as they arrive.
var anySize = []string{"location / {", "location / { client_max_body_size 0; proxy_request_buffering off;"}

func TestClientsNoticeNoDifference(t *testing.T) {
	t.Parallel()
	testutil.NeedProgram(t, "curl")
	s, app := startStore(t), startApp(t, serveEverything)
	sites := map[string]string{
		"the application": app,
		"the edge":        s.startEdge(t, app, "ample").addr,
		"nginx":           startNginx(t, app, anySize[0], anySize[1]+"proxy_buffering off;").addr,
		"nginx and edge":  startNginx(t, s.startEdge(t, app, "ample", trustNginx).addr, anySize...).addr,
	}
	upload := strings.Repeat("0123456789abcdef", 1<<19)
	sum := fmt.Sprintf("%x 200", sha256.Sum256([]byte(upload)))
	for name, c := range map[string]struct {
		visit visit
		want  string
	}{
		"upload":           {curl("/sum", upload, "-H", "Expect:"), sum},
		"chunked upload":   {curl("/sum", upload, "-H", "Transfer-Encoding: chunked"), sum},
		"announced upload": {curl("/sum", upload, "-H", "Expect: 100-continue"), sum},
		"refused upload":   {curl("/refuse", upload, "-H", "Expect: 100-continue"), "too large 413"},
		"odd path":         {curl("/a%2fb/../c;d//e?f=%zz;g", "", "--path-as-is"), "GET /a%2fb/../c;d//e?f=%zz;g 200"},
		"compression":      {curl("/gzip", "", "--compressed"), "squeezed 200"},
		"range":            {curl("/file", "", "-r", "2-4"), "234 206"},
		"events":           {hangUpAfterFirstLine("/stream"), "first\n"},
		"slow download":    {hangUpAfterFirstLine("/download"), "first\n"},
		"broken download":  {brokenDownload, "unexpected EOF"},
		"broken upload":    {brokenUpload, "the application noticed"},
		"WebSocket":        {talkOnWebSocket, "one two "},
		"slow headers":     {sendSlowly, "200 OK"},
	} {
		t.Run(name, func(t *testing.T) {
			for site, addr := range sites {
				testutil.Equal(t, site, c.visit(t, addr), c.want)
			}
		})
	}
	t.Run("both directions at once", func(t *testing.T) { // nginx can't do that
		for _, site := range []string{"the application", "the edge"} {
			testutil.Equal(t, site, talkInBodies(t, sites[site]), "one\ntwo\n")
		}
	})
	t.Run("unfinished headers", func(t *testing.T) {
		conn := dial(t, sites["the edge"], "GET / HTTP/1.1\r\nHost: h\r\n")
		stream := bufio.NewReader(dial(t, sites["the edge"], "GET /stream?outlasts HTTP/1.1\r\nHost: h\r\n\r\n"))
		res, err := http.ReadResponse(stream, nil)
		testutil.Must(t, err)
		_, err = io.ReadAll(conn)
		testutil.Must(t, err) // the edge has closed it
		close(resume("outlasts"))
		body, err := io.ReadAll(res.Body)
		testutil.Equal(t, "a stream that outlasts the timeout", fmt.Sprint(string(body), err), "first\nlater\n<nil>")
	})
}

var noticed, resumed sync.Map // by the query of a request

func resume(query string) chan struct{} {
	c, _ := resumed.LoadOrStore(query, make(chan struct{}))
	return c.(chan struct{})
}

func serveEverything(w http.ResponseWriter, r *http.Request) {
	rc := http.NewResponseController(w)
	switch r.URL.Path {
	case "/sum":
		sum := sha256.New()
		if _, err := io.Copy(sum, r.Body); err != nil {
			noticed.Store(r.URL.RawQuery, true)
		}
		fmt.Fprintf(w, "%x", sum.Sum(nil))
	case "/refuse":
		w.WriteHeader(http.StatusRequestEntityTooLarge)
		io.WriteString(w, "too large")
		if r.Header.Get("Expect") == "" { // the upload is on its way
			io.Copy(io.Discard, r.Body)
		}
	case "/gzip":
		w.Header().Set("Content-Encoding", "gzip")
		z := gzip.NewWriter(w)
		io.WriteString(z, "squeezed")
		z.Close()
	case "/file":
		http.ServeContent(w, r, "", time.Time{}, strings.NewReader("0123456789"))
	case "/download", "/stream":
		if r.URL.Path == "/stream" {
			w.Header().Set("Content-Type", "text/event-stream")
		} else {
			w.Header().Set("Content-Length", "12")
			w.Header().Set("X-Accel-Buffering", "no")
		}
		io.WriteString(w, "first\n")
		rc.Flush()
		select {
		case <-resume(r.URL.RawQuery):
			resumed.Delete(r.URL.RawQuery)
			io.WriteString(w, "later\n")
		case <-r.Context().Done():
			noticed.Store(r.URL.RawQuery, true)
		}
	case "/crash":
		io.WriteString(w, "half")
		rc.Flush()
		panic(http.ErrAbortHandler)
	case "/duplex":
		rc.EnableFullDuplex()
		for lines := bufio.NewScanner(r.Body); lines.Scan(); rc.Flush() {
			fmt.Fprintln(w, lines.Text())
		}
	case "/socket":
		r.Header.Set("Connection", "Upgrade") // like the edge, so that the same nginx.conf works without it
		websocket.Handler(func(c *websocket.Conn) { io.Copy(c, c) }).ServeHTTP(w, r)
	default:
		fmt.Fprint(w, r.Method, " ", r.RequestURI)
	}
}

func curl(path, upload string, args ...string) visit {
	return func(_ *testing.T, addr string) string {
		cmd := exec.Command("curl", "-qsS", "--noproxy", "*", "-m", "60", "-w", " %{http_code}", "http://"+addr+path)
		cmd.Args = append(cmd.Args, args...)
		if upload != "" {
			cmd.Args = append(cmd.Args, "--data-binary", "@-")
			cmd.Stdin = strings.NewReader(upload)
		}
		out, _ := cmd.CombinedOutput()
		return string(out)
	}
}

func dial(t *testing.T, addr, text string) net.Conn {
	conn, err := abuse.NewVisitor(addr).Dial()
	testutil.Must(t, err)
	t.Cleanup(func() { conn.Close() })
	_, err = io.WriteString(conn, text)
	testutil.Must(t, err)
	return conn
}

func awaitHangUp(t *testing.T, query string) {
	testutil.Eventually(t, "the application notices the hang-up", func() bool {
		_, ok := noticed.LoadAndDelete(query)
		return ok
	})
}

func hangUpAfterFirstLine(path string) visit {
	return func(t *testing.T, addr string) string {
		conn := dial(t, addr, "GET "+path+"?"+addr+" HTTP/1.1\r\nHost: h\r\n\r\n")
		res, err := http.ReadResponse(bufio.NewReader(conn), nil)
		testutil.Must(t, err)
		line, _ := bufio.NewReader(res.Body).ReadString('\n')
		conn.Close()
		awaitHangUp(t, addr)
		return line
	}
}

func brokenDownload(_ *testing.T, addr string) string { return get(addr, "/crash").body }

func brokenUpload(t *testing.T, addr string) string {
	conn := dial(t, addr, "POST /sum?"+addr+" HTTP/1.1\r\nHost: h\r\nContent-Length: 99999999\r\n\r\n")
	_, err := conn.Write(make([]byte, 32<<20)) // more than the sockets hold, so the application has begun to read
	testutil.Must(t, err)
	conn.Close()
	awaitHangUp(t, addr)
	return "the application noticed"
}

func talkOnWebSocket(t *testing.T, addr string) (heard string) {
	config, err := websocket.NewConfig("ws://shop.example/socket", "http://shop.example")
	testutil.Must(t, err)
	socket, err := websocket.NewClient(config, dial(t, addr, ""))
	testutil.Must(t, err)
	defer socket.Close()
	for _, message := range []string{"one ", "two "} {
		testutil.Must(t, websocket.Message.Send(socket, message))
		testutil.Must(t, websocket.Message.Receive(socket, &message))
		heard += message
	}
	return heard
}

// sendSlowly serves another visitor between the lines of a request.
func sendSlowly(t *testing.T, addr string) string {
	conn := dial(t, addr, "GET / HTTP/1.1\r\n")
	for _, part := range []string{"Ho", "st: h\r\n", "\r\n"} {
		testutil.Equal(t, "another visitor", get(addr, "/").status, http.StatusOK)
		io.WriteString(conn, part)
	}
	res, err := http.ReadResponse(bufio.NewReader(conn), nil)
	testutil.Must(t, err)
	return res.Status
}

func talkInBodies(t *testing.T, addr string) string {
	conn := dial(t, addr, "POST /duplex HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n4\r\none\n\r\n")
	res, err := http.ReadResponse(bufio.NewReader(conn), nil)
	testutil.Must(t, err)
	io.WriteString(conn, "4\r\ntwo\n\r\n0\r\n\r\n")
	body, err := io.ReadAll(res.Body)
	testutil.Must(t, err)
	return string(body)
}

func TestAnApplicationThatIsDownLooksTheSame(t *testing.T) {
	t.Parallel()
	s, down := startStore(t), process.FreeAddr()
	e := s.startEdge(t, down, "ample", trustNginx)
	const ownPage = "error_page 502 @sorry; location @sorry { return 502 sorry; } location / {"
	for name, edits := range map[string][]string{
		"without keepalive": {"location / {", ownPage, `Connection "";`, "Connection close;"},
		"with keepalive":    {"location / {", ownPage + " proxy_intercept_errors on;"},
	} {
		for _, upstream := range []string{down, e.addr} {
			addr := startNginx(t, upstream, edits...).addr
			testutil.Equal(t, name+": GET", curl("/", "")(t, addr), "sorry 502")
			testutil.Equal(t, name+": POST", curl("/", strings.Repeat("x", 900_000))(t, addr), "sorry 502")
		}
	}
}

func TestADeniedUploadGetsItsDenial(t *testing.T) {
	t.Parallel()
	s, app := startStore(t), startApp(t, sayOK)
	s.putPolicy(t, "one", 1, "")
	behindNginx := s.startEdge(t, app, "one", trustNginx).addr
	sites := []string{
		s.startEdge(t, app, "one").addr,
		startNginx(t, behindNginx, anySize...).addr,
		startNginx(t, behindNginx, "location / {", "location / { client_max_body_size 0;").addr,
	}
	testutil.Equal(t, "the first request", get(sites[0], "/", "X-Api-Key: k").status, http.StatusOK)
	for _, addr := range sites {
		for _, expect := range []string{"Expect:", "Expect: 100-continue"} {
			got := curl("/", strings.Repeat("x", 8<<20), "-H", expect, "-H", "X-Api-Key: k")(t, addr)
			testutil.Equal(t, expect, got, "Too many requests. Try again later.\n 429")
		}
	}
}
