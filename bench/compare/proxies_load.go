package main

import (
	"bufio"
	"context"
	"crypto/rand"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/cluster-test/abuse"
)

const (
	siteFloodFactor  = 5 // times the cluster's capacity
	siteWarmUp       = 2 * time.Second
	siteFloodLength  = 7 * time.Second
	othersPerSecond  = 100
	visitorsPatience = 3 * time.Second
	// floodConnections exceeds what any of the proxies lets wait for a check.
	floodConnections = 3500
)

// visitorConn is a visitor's keep-alive connection. It reconnects after a failure.
type visitorConn struct {
	abuse.Visitor
	conn   net.Conn
	reader *bufio.Reader
}

// get returns the response, or nil if there is none in time.
func (c *visitorConn) get(key string) *http.Response {
	if c.conn == nil {
		conn, err := c.Dial()
		if err != nil {
			return nil
		}
		conn.(*net.TCPConn).SetLinger(0) // or the ports run out
		c.conn, c.reader = conn, bufio.NewReaderSize(conn, 1024)
	}
	c.conn.SetDeadline(time.Now().Add(visitorsPatience))
	io.WriteString(c.conn, "GET / HTTP/1.1\r\nHost: shop.example\r\nX-Api-Key: "+key+"\r\n\r\n")
	res, err := http.ReadResponse(c.reader, nil)
	if err == nil {
		_, err = io.Copy(io.Discard, res.Body)
	}
	if err != nil || res.Close {
		c.close()
	}
	return res
}

func (c *visitorConn) close() {
	if c.conn != nil {
		c.conn.Close()
		c.conn = nil
	}
}

// visitOnce reports whether rlstore allows the request of a new visitor in time.
func visitOnce(s site, addr string) bool {
	c := visitorConn{Visitor: abuse.NewVisitor(addr)}
	defer c.close()
	res := c.get(rand.Text())
	if res == nil || res.StatusCode != http.StatusOK {
		return false
	}
	return s.program != "envoy" || res.Header.Get("X-RateLimit-Limit") != "" // Envoy also serves undecided requests
}

// bestCheckRate returns how many checks per second the cluster decides for visitors who wait for each response.
func bestCheckRate(ctx context.Context, addr string) float64 {
	const length = 5 * time.Second
	var decided atomic.Int64
	var visitors sync.WaitGroup
	from := time.Now().Add(siteWarmUp)
	for range bestCallers {
		visitors.Go(func() {
			c := visitorConn{Visitor: abuse.NewVisitor(addr)}
			defer c.close()
			for time.Since(from) < length && ctx.Err() == nil {
				res := c.get(rand.Text())
				if res != nil && res.StatusCode == http.StatusOK && time.Now().After(from) {
					decided.Add(1)
				}
			}
		})
	}
	visitors.Wait()
	return float64(decided.Load()) / length.Seconds()
}

// floodSite returns a figure for each of siteColumns. They cover the whole flood, including its start.
func floodSite(ctx context.Context, s site, addr string, perSecond int) []float64 {
	paced(ctx, othersPerSecond, siteWarmUp, func() { visitOnce(s, addr) })

	var flood sync.WaitGroup
	var sent int64
	flood.Go(func() { sent = sendSiteFlood(ctx, s, addr, perSecond) })
	var mu sync.Mutex
	var decided float64
	var waits []float64
	paced(ctx, othersPerSecond, siteFloodLength, func() {
		start := time.Now()
		ok := visitOnce(s, addr)
		mu.Lock()
		defer mu.Unlock()
		waits = append(waits, ms(time.Since(start)))
		if ok {
			decided++
		}
	})
	flood.Wait()
	if len(waits) == 0 { // interrupted
		return make([]float64, len(siteColumns))
	}
	slices.Sort(waits)
	return []float64{float64(sent) / siteFloodLength.Seconds(), 100 * decided / float64(len(waits)), waits[len(waits)*99/100]}
}

// sendSiteFlood returns the number of requests sent. It omits those for which no connection is free.
func sendSiteFlood(ctx context.Context, s site, addr string, perSecond int) int64 {
	abuser := abuse.NewVisitor(addr)
	var mu sync.Mutex
	free := make([]*visitorConn, floodConnections) // a stack, so that a flood uses no more connections than it needs
	for i := range free {
		free[i] = &visitorConn{Visitor: abuser}
	}
	var sent int64
	paced(ctx, perSecond, siteFloodLength, func() {
		mu.Lock()
		if len(free) == 0 {
			mu.Unlock()
			return
		}
		c := free[len(free)-1]
		free = free[:len(free)-1]
		sent++
		mu.Unlock()

		key := "abuser"
		if s.makesUpKey {
			key = rand.Text()
		}
		c.get(key)

		mu.Lock()
		defer mu.Unlock()
		free = append(free, c)
	})
	for _, c := range free {
		c.close()
	}
	return sent
}

// paced calls f at a steady rate without waiting for earlier calls, and returns when all have ended.
func paced(ctx context.Context, perSecond int, length time.Duration, f func()) {
	var calls sync.WaitGroup
	start := time.Now()
	for i := 0; time.Since(start) < length && ctx.Err() == nil; i++ {
		time.Sleep(time.Until(start.Add(time.Duration(i) * time.Second / time.Duration(perSecond))))
		calls.Go(f)
	}
	calls.Wait()
}
