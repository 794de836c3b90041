package lookup

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"time"
)

// OpenFunc connects to one of a name's addresses.
type OpenFunc func(ctx context.Context, ip string) (net.Conn, error)

// Winner is the first connection that has opened.
type Winner struct {
	Conn net.Conn
	IP   string
	Took time.Duration
}

// Race tries the addresses in order. It begins the next one as soon as one fails, or has had its head start. The others
// go on until ctx ends.
func Race(ctx context.Context, ips []string, headStart time.Duration, open OpenFunc) (Winner, error) {
	type result struct {
		Winner
		err error
	}
	results, over := make(chan result), make(chan struct{})
	defer close(over)
	var firstErr error
	for waiting := 0; len(ips) > 0 || waiting > 0; {
		var late <-chan time.Time
		if len(ips) > 0 {
			go func(ip string, start time.Time) {
				conn, err := open(ctx, ip)
				select {
				case results <- result{Winner{conn, ip, time.Since(start)}, err}:
				case <-over:
					if err == nil {
						conn.Close()
					}
				}
			}(ips[0], time.Now())
			ips, waiting, late = ips[1:], waiting+1, time.After(headStart)
		}
		select {
		case <-late:
		case r := <-results:
			isWrongCertificate := errors.As(r.err, new(*tls.CertificateVerificationError)) // no hang may hide it
			if r.err == nil || isWrongCertificate {
				return r.Winner, r.err
			}
			firstErr = cmp.Or(firstErr, r.err)
			waiting--
		}
	}
	return Winner{}, firstErr
}
