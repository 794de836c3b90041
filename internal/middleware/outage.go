package middleware

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/api"
)

const outageAdvice = "check the client's endpoints, and 'rlstore status'"

var (
	errUnlimited = errors.New("the cluster is unavailable, so requests pass without a limit; " + outageAdvice)
	errLocal     = errors.New("the cluster is unavailable, so each process counts requests locally; " + outageAdvice)

	// outageWarnings has the sources that mean an outage.
	outageWarnings = map[string]error{api.SourceOpen: errUnlimited, api.SourceLocal: errLocal}
)

// overAfter is how long no request must have failed open, before an answer for any key ends an outage. Until then, that
// key may just be in another shard.
const overAfter = 5 * time.Second

// Outage knows whether a middleware decides requests without the cluster, so that it warns only once.
type Outage struct {
	last atomic.Pointer[openPass] // nil outside of outages
}

type openPass struct {
	policy, key string
	at          time.Time
}

// note gets the source of each decision. The option FailOpen needs no warning, because it reports each error.
func (o *Outage) note(r *Request, source string) {
	if warning := outageWarnings[source]; warning != nil {
		if o.last.Swap(&openPass{r.Policy, r.Key, time.Now()}) == nil {
			r.OnError(fmt.Errorf("policy %s: %w", r.Policy, warning))
		}
	} else if last := o.last.Load(); last != nil {
		isSameKey := last.policy == r.Policy && last.key == r.Key
		if isSameKey || time.Since(last.at) >= overAfter {
			o.last.CompareAndSwap(last, nil)
		}
	}
}
