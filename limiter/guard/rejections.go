package guard

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/rlstore/rlstore/api"
)

const (
	maxRejections      = 1000        // beyond this, the oldest are evicted
	rejectionRetention = time.Hour   // how long they are shown
	warningPeriod      = time.Minute // how long one causes a warning
)

// rejections counts the requests that auth rejects, or would reject if it were on.
type rejections struct {
	mu   sync.Mutex                                         // guards the fields below
	list *simplelru.LRU[api.RejectedCaller, rejectionCount] // the keys' Requests and LastAt are empty

	lastEnforced time.Time // of the last one while auth was on
	enforced     prometheus.Counter
}

type rejectionCount struct {
	requests uint64
	last     time.Time
}

func newRejections() *rejections {
	list, _ := simplelru.NewLRU[api.RejectedCaller, rejectionCount](maxRejections, nil) // fails only for a size of 0
	return &rejections{list: list, enforced: prometheus.NewCounter(prometheus.CounterOpts{
		Name: "rlstore_access_rejected_total", Help: "Requests that were rejected for a missing or wrong access token.",
	})}
}

// add counts a request, if it has a reason for rejection.
func (r *rejections) add(id *Identity) {
	if id.rejectReason == "" {
		return
	}
	key := api.RejectedCaller{Address: id.Address, Reason: id.rejectReason, Needs: id.role}
	if id.Token != nil {
		key.Token = id.Token.Name
	}
	enforced := id.guard.AuthEnabled()
	r.mu.Lock()
	defer r.mu.Unlock()
	old, _ := r.list.Peek(key)
	r.list.Add(key, rejectionCount{old.requests + 1, time.Now()})
	if enforced {
		r.lastEnforced = time.Now()
		r.enforced.Inc()
	}
}

// ongoing reports whether a request was really rejected within [warningPeriod].
func (r *rejections) ongoing() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return time.Since(r.lastEnforced) < warningPeriod
}

// recent returns the rejections of the last hour, the newest first.
func (r *rejections) recent() []api.RejectedCaller {
	r.mu.Lock()
	defer r.mu.Unlock()
	list := []api.RejectedCaller{}
	for _, c := range slices.Backward(r.list.Keys()) {
		if n, _ := r.list.Peek(c); time.Since(n.last) < rejectionRetention {
			c.Requests, c.LastAt = n.requests, n.last.UTC().Format(time.RFC3339)
			list = append(list, c)
		}
	}
	return list
}
