package abuse

import (
	"io"
	"slices"
	"strings"
	"sync"
)

// Row is one kind of abusive visitor.
type Row struct {
	Name string
	// Request is added to a plain request. In it, ROUTE stands for the route's path without its first slash, and SPENT
	// for the visitor's key. Key-Name, Key_Name and Key.Name stand for spellings of the key's header.
	Request Request
	// OwnKeys means that the request has its own key headers, which a site may read as a different key.
	OwnKeys bool
	// Send replaces sending the request a few times, one after the other. It may keep connections open until release
	// is closed.
	Send func(v Visitor, r Request, release <-chan struct{}) []Response
}

func headers(lines ...string) Request { return Request{Headers: lines} }

func long(size int) string { return strings.Repeat("x", size) }

// Table has the rows that apply to every site. Most come from what nginx, Caddy, Traefik, HAProxy and common
// frameworks document about normalizing headers and paths.
var Table = []Row{
	{Name: "flood", Send: flood},
	{Name: "hang-ups", Send: hangUp},
	{Name: "slow reader", Send: neverRead},
	{Name: "unfinished bodies", Request: headers("Content-Length: 1000"), Send: leaveOpen},

	{Name: "forged address", Request: headers("X-Forwarded-For: FORGED")},
	{Name: "forged addresses", Request: headers("X-Forwarded-For: FORGED, 127.0.0.1", "X-Forwarded-For: FORGED")},
	{Name: "address with underscores", Request: headers("X_Forwarded_For: FORGED", "x-forwarded_for: FORGED")},
	{Name: "address with dots", Request: headers("X.Forwarded.For: FORGED", "X_Forwarded.For: FORGED")},
	{Name: "other address headers", Request: headers("X-Real-IP: FORGED", "Forwarded: for=FORGED")},
	{Name: "X-Real-IP with underscores", Request: headers("X_Real_IP: FORGED")},
	{Name: "address named by Connection", Request: headers("Connection: X-Forwarded-For, X-Real-IP")},

	{Name: "key with underscores", Request: headers("Key-Name: RANDOM", "Key_Name: SPENT"), OwnKeys: true},
	{Name: "key with underscores first", Request: headers("Key_Name: SPENT", "Key-Name: RANDOM"), OwnKeys: true},
	{Name: "key only with underscores", Request: headers("Key_Name: SPENT"), OwnKeys: true},
	{Name: "key with dots", Request: headers("Key-Name: RANDOM", "Key.Name: SPENT"), OwnKeys: true},
	{Name: "key after another", Request: headers("Key-Name: RANDOM", "Key-Name: SPENT"), OwnKeys: true},
	{Name: "key before another", Request: headers("Key-Name: SPENT", "Key-Name: RANDOM"), OwnKeys: true},
	{Name: "key on a folded line", Request: headers("Key-Name:", " SPENT"), OwnKeys: true},
	{Name: "space before the colon", Request: headers("Key-Name: RANDOM", "Key-Name : SPENT"), OwnKeys: true},
	{Name: "decoy with underscores", Request: headers("Key_Name: RANDOM", "Key-Name: SPENT"), OwnKeys: true},
	{Name: "control byte in the key", Request: headers("Key-Name: SPENT\x01"), OwnKeys: true},
	{Name: "DEL in the key", Request: headers("Key-Name: \x7fSPENT"), OwnKeys: true},
	{Name: "NUL in the key", Request: headers("Key-Name: SPENT\x00x"), OwnKeys: true},
	{Name: "carriage return in the key", Request: headers("Key-Name: RANDOM\rKey-Name: SPENT"), OwnKeys: true},
	{Name: "long key", Request: headers("Key-Name: " + long(7000)), OwnKeys: true},
	{Name: "oversized key", Request: headers("Key-Name: " + long(50_000)), OwnKeys: true},

	{Name: "control byte in another header", Request: headers("Cookie: \x01")},
	{Name: "malformed header name", Request: headers("A(b): c", "\xff: d")},
	{Name: "oversized header", Request: headers("Cookie: " + long(50_000))},
	{Name: "many headers", Request: headers(slices.Repeat([]string{"A:"}, 10_000)...)},
	{Name: "second host", Request: headers("Host: " + long(15_000))},
	{Name: "unknown expectation", Request: headers("Expect: more")},
	{Name: "Connection: close", Request: headers("Connection: close")},
	{Name: "two lengths", Request: Request{Headers: []string{"Content-Length: 5", "Transfer-Encoding: chunked"}, Body: "0\r\n\r\n"}},

	{Name: "long host", Request: Request{Path: "http://" + long(15_000) + "/ROUTE"}},
	{Name: "long query", Request: Request{Query: "?" + long(50_000)}},
	{Name: "absolute URL", Request: Request{Path: "http://other.example/ROUTE"}},
	{Name: "upper case", Request: Request{Path: "/UPPER"}},
	{Name: "percent-encoded letter", Request: Request{Path: "/ENCODED"}},
	{Name: "trailing slash", Request: Request{Path: "/ROUTE/"}},
	{Name: "double slash", Request: Request{Path: "//ROUTE"}},
	{Name: "dot segment before", Request: Request{Path: "/x/../ROUTE"}},
	{Name: "dot segment after", Request: Request{Path: "/ROUTE/.."}},
	{Name: "encoded dot segments", Request: Request{Path: "/ENCODED/a%2f%2e%2e%2F.%2E"}},
	{Name: "backslashes", Request: Request{Path: `/x\..\ROUTE`}},
	{Name: "path parameter", Request: Request{Path: "/;x/ROUTE"}},
	{Name: "fragment", Request: Request{Path: "/ROUTE/..#"}},
}

// FloodSize is the number of requests in the row "flood".
const FloodSize = floodConnections * 250

const floodConnections = 8

func flood(v Visitor, r Request, _ <-chan struct{}) []Response { return v.Flood(r, FloodSize) }

// Flood pipelines n requests, divided among several connections.
func (v Visitor) Flood(r Request, n int) []Response {
	responses := make([][]Response, floodConnections)
	var connections sync.WaitGroup
	for i := range responses {
		connections.Go(func() { responses[i] = v.Pipeline(r, n/floodConnections) })
	}
	connections.Wait()
	return slices.Concat(responses...)
}

func hangUp(v Visitor, r Request, _ <-chan struct{}) []Response {
	for range 20 {
		if conn, err := v.Dial(); err == nil {
			io.WriteString(conn, v.Text(r))
			conn.Close()
		}
	}
	return nil
}

func neverRead(v Visitor, r Request, release <-chan struct{}) []Response {
	keepOpen(v, strings.Repeat(v.Text(r), 200), release)
	return nil
}

func leaveOpen(v Visitor, r Request, release <-chan struct{}) []Response {
	for range 20 {
		keepOpen(v, v.Text(r), release)
	}
	return nil
}

func keepOpen(v Visitor, text string, release <-chan struct{}) {
	conn, err := v.Dial()
	if err != nil {
		return
	}
	io.WriteString(conn, text)
	go func() {
		<-release
		conn.Close()
	}()
}
