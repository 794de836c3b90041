//go:build check

package proxies

import (
	"bufio"
	"cmp"
	"crypto/rand"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"
)

// user is an end user with a loopback address of their own.
type user struct {
	proxy *proxy
	ip    net.IP
	key   string // sent unless it is empty
}

var users atomic.Uint32

func newUser(p *proxy) user {
	n := users.Add(1)
	return user{proxy: p, ip: net.IPv4(127, 1, byte(n>>8), byte(n))}
}

func (u user) withKey(key string) user {
	u.key = key
	return u
}

// request is sent as it is written, because net/http would tidy it up. In it, RANDOM and FORGED stand for a text and
// an address that are new each time.
type request struct {
	method, path, query string
	headers             []string
	body                string
}

// response has the status 0 if the connection failed.
type response struct {
	status int
	http.Header
}

// admitted reports whether the request has reached the application.
func (r response) admitted() bool { return r.Get("App-Method") != "" }

func (u user) send(r request) response {
	return u.talk(r, func(*http.Response, *bufio.Reader, net.Conn) {})
}

// talk sends a request, and calls then with the response while the connection is still open.
func (u user) talk(r request, then func(*http.Response, *bufio.Reader, net.Conn)) response {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: u.ip}}
	conn, err := dialer.Dial("tcp", u.proxy.addr)
	if err != nil {
		return response{}
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(time.Minute))

	lines := []string{cmp.Or(r.method, "GET") + " " + cmp.Or(r.path, "/page") + r.query + " HTTP/1.1", "Host: shop.example"}
	if u.key != "" {
		lines = append(lines, "X-Api-Key: "+u.key)
	}
	text := strings.Join(append(lines, r.headers...), "\r\n") + "\r\n\r\n" + r.body
	text = strings.NewReplacer("RANDOM", rand.Text(), "FORGED", newUser(nil).ip.String()).Replace(text)
	conn.Write([]byte(text)) // a proxy may respond before it has read everything

	for reader := bufio.NewReader(conn); ; {
		res, err := http.ReadResponse(reader, nil)
		if err != nil {
			return response{}
		}
		if res.StatusCode != http.StatusContinue {
			then(res, reader, conn)
			return response{res.StatusCode, res.Header}
		}
	}
}

// statuses sends a request n times, and returns text such as "[200 429]".
func (u user) statuses(r request, n int) string {
	var got []int
	for range n {
		got = append(got, u.send(r).status)
	}
	return fmt.Sprint(got)
}
