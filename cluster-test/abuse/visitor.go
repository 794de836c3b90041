package abuse

import (
	"bufio"
	"cmp"
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"
)

// Visitor is an end user with a loopback address of their own.
type Visitor struct {
	Site string // host and port
	IP   net.IP
	Key  string // sent in X-Api-Key unless it is empty
}

var visitors atomic.Uint32

// NewVisitor returns a visitor whose address no other visitor in this process has.
func NewVisitor(site string) Visitor {
	n := visitors.Add(1)
	return Visitor{Site: site, IP: net.IPv4(127, 16+byte(n>>16), byte(n>>8), byte(n))}
}

// WithKey returns the same visitor with an API key.
func (v Visitor) WithKey(key string) Visitor {
	v.Key = key
	return v
}

// Request is sent as it is written, because net/http would tidy it up. In it, RANDOM and FORGED stand for a text and
// an address that are new each time.
type Request struct {
	Method, Path, Query string
	Headers             []string
	Body                string
}

// Response has the status 0 if the connection failed.
type Response struct {
	Status int
	http.Header
}

// Admitted reports whether the request has reached an application that responds with [Echo].
func (r Response) Admitted() bool { return r.Get("App-Method") != "" }

// Send sends a request on a new connection.
func (v Visitor) Send(r Request) Response {
	return v.Talk(r, func(*http.Response, *bufio.Reader, net.Conn) {})
}

// Talk sends a request, and calls then with the response while the connection is still open.
func (v Visitor) Talk(r Request, then func(*http.Response, *bufio.Reader, net.Conn)) Response {
	conn, err := v.Dial()
	if err != nil {
		return Response{}
	}
	defer conn.Close()
	io.WriteString(conn, v.Text(r)) // a proxy may respond before it has read everything

	for reader := bufio.NewReader(conn); ; {
		res, err := http.ReadResponse(reader, nil)
		if err != nil {
			return Response{}
		}
		if res.StatusCode != http.StatusContinue {
			then(res, reader, conn)
			return Response{res.StatusCode, res.Header}
		}
	}
}

// Statuses sends a request n times, and returns text such as "[200 429]".
func (v Visitor) Statuses(r Request, n int) string {
	var got []int
	for range n {
		got = append(got, v.Send(r).Status)
	}
	return fmt.Sprint(got)
}

// Pipeline sends a request n times on one connection without waiting, and returns the responses that arrive before the
// connection ends.
func (v Visitor) Pipeline(r Request, n int) (responses []Response) {
	conn, err := v.Dial()
	if err != nil {
		return nil
	}
	defer conn.Close()
	go func() {
		for range n {
			io.WriteString(conn, v.Text(r))
		}
	}()
	for reader := bufio.NewReader(conn); len(responses) < n; {
		res, err := http.ReadResponse(reader, nil)
		if err != nil {
			break
		}
		io.Copy(io.Discard, res.Body)
		responses = append(responses, Response{res.StatusCode, res.Header})
		conn.SetDeadline(time.Now().Add(time.Minute)) // all n may take longer on a busy machine
	}
	return responses
}

// Dial opens a connection that times out after a minute.
func (v Visitor) Dial() (net.Conn, error) {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: v.IP}}
	conn, err := dialer.Dial("tcp", v.Site)
	if err == nil {
		conn.SetDeadline(time.Now().Add(time.Minute))
	}
	return conn, err
}

// Text returns the request as it is sent.
func (v Visitor) Text(r Request) string {
	lines := []string{cmp.Or(r.Method, "GET") + " " + cmp.Or(r.Path, "/page") + r.Query + " HTTP/1.1", "Host: shop.example"}
	if v.Key != "" {
		lines = append(lines, "X-Api-Key: "+v.Key)
	}
	text := strings.Join(append(lines, r.Headers...), "\r\n") + "\r\n\r\n" + r.Body
	if strings.Contains(text, "FORGED") {
		text = strings.ReplaceAll(text, "FORGED", NewVisitor("").IP.String())
	}
	return strings.ReplaceAll(text, "RANDOM", rand.Text())
}
