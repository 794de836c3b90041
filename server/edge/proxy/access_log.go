package proxy

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"time"
)

// accessLine is one line of the access log. 'rlstore simulate' recognizes it by source and duration_ms.
type accessLine struct {
	Time       time.Time `json:"time"` // when the request arrived
	RemoteAddr string    `json:"remote_addr,omitempty"`
	Key        string    `json:"key,omitempty"` // the last one that isn't an address; a secret is hashed by now
	Method     string    `json:"method"`
	Path       string    `json:"path"`
	Status     int       `json:"status"`
	Source     string    `json:"source"`
	DurationMS float64   `json:"duration_ms"`
	Policies   string    `json:"policies,omitempty"`
	DeniedBy   string    `json:"denied_by,omitempty"`
}

// openAccessLog appends, so that rotation can truncate the file.
func openAccessLog(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o640)
	if err != nil {
		return nil, fmt.Errorf("cannot open --proxy-access-log: %w; use a writable path, or - for standard output", err)
	}
	return f, nil
}

func (x *exchange) writeAccessLog() {
	if x.accessLog == nil {
		return
	}
	line := accessLine{
		Time: x.start.UTC(), Method: x.r.Method, Path: rawPath(x.r), Status: x.status, Source: x.source,
		DurationMS: float64(time.Since(x.start).Microseconds()) / 1000, Policies: strings.Join(x.policies, ","),
	}
	if i := strings.IndexAny(line.Path, ";#"); i >= 0 { // like a query, these may contain a session
		line.Path = line.Path[:i]
	}
	if x.visitor.address.IsValid() {
		line.RemoteAddr = x.visitor.address.String()
	}
	for _, c := range x.charges {
		if !c.isAnonymous {
			line.Key = c.Decision.Key
		}
		if !c.Decision.Allowed {
			line.DeniedBy = c.policy.Name
		}
	}
	_ = json.NewEncoder(x.accessLog).Encode(line) // the log's queue counts lost lines
}
