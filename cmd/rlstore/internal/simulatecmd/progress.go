package simulatecmd

import (
	"fmt"
	"io"
	"time"

	"github.com/rlstore/rlstore/cmd/rlstore/internal/accesslog"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/util/safetext"
)

const (
	redrawAfter = 200 * time.Millisecond
	eraseLine   = "\r\x1b[K"
)

// progress keeps one line of a terminal up to date. It shows only numbers, so it needs no escaping.
type progress struct {
	terminal   io.Writer // nil if stderr is not one
	drawn      time.Time
	read, size int64 // bytes of all logs; size leaves out pipes
}

func newProgress(a *cli.App) *progress {
	if w, ok := a.Stderr.(safetext.Writer); ok && cli.IsTerminal(w) {
		return &progress{terminal: w.To}
	}
	return &progress{}
}

func (p *progress) draw(format string, args ...any) {
	if p.terminal != nil && time.Since(p.drawn) >= redrawAfter {
		p.drawn = time.Now()
		fmt.Fprintf(p.terminal, eraseLine+format, args...)
	}
}

func (p *progress) clear() {
	if !p.drawn.IsZero() {
		fmt.Fprint(p.terminal, eraseLine)
	}
}

func (p *progress) replaying(done, total int64) {
	p.draw("replaying: %d%% of %d requests", 100*done/total, total)
}

// reading returns a reader that shows how far log has got with r.
func (p *progress) reading(r io.Reader, log *accesslog.Log) io.Reader {
	return readerFunc(func(b []byte) (int, error) {
		n, err := r.Read(b)
		if p.read += int64(n); p.read > 0 && p.read <= p.size {
			p.draw("reading: %d%%, %d requests", 100*p.read/p.size, log.Requests)
		} else {
			p.draw("reading: %d requests", log.Requests)
		}
		return n, err
	})
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(b []byte) (int, error) { return f(b) }
