package api

import (
	"cmp"
	"net/url"
	"strconv"
	"strings"
	"time"
)

// Webhook is the body of a request to [Settings.WebhookURL].
type Webhook struct {
	Type      string    `json:"type"`      // [WebhookWarning]
	Timestamp time.Time `json:"timestamp"` // when the key reached the threshold
	Data      Warning   `json:"data"`
}

// WebhookWarning is the only [Webhook.Type] so far.
const WebhookWarning = "limit.warning"

// Warning reports that a key has reached one of the thresholds in [Limit.WarnAt].
type Warning struct {
	Policy    string `json:"policy"`
	Key       string `json:"key"` // empty if the limit belongs to a pool
	LimitName string `json:"limit_name"`
	Threshold string `json:"threshold"` // such as "80%"
	Used      int64  `json:"used"`
	Limit     int64  `json:"limit"`
	Unit      string `json:"unit,omitempty"`
}

// Warning returns the fields of an [EventWarning].
func (e *Event) Warning() Warning {
	return Warning{e.Policy, e.Key, e.LimitName, e.Threshold, e.Used, e.Limit, e.Unit}
}

// WebhookStatus describes the delivery of warnings. It leaves out shards that have no leader.
type WebhookStatus struct {
	URL       string `json:"url,omitempty"` // see [RedactWebhookURL]
	Pending   int    `json:"pending"`       // warnings that the receiver has yet to accept
	OldestMS  int64  `json:"oldest_ms"`     // the age of the oldest pending warning
	Dropped   int64  `json:"dropped"`       // undeliverable warnings; resets a day after the last drop
	LastError string `json:"last_error,omitempty"`
}

// Add merges the status of other shards into s.
func (s *WebhookStatus) Add(o WebhookStatus) {
	s.Pending, s.Dropped = s.Pending+o.Pending, s.Dropped+o.Dropped
	s.OldestMS, s.LastError = max(s.OldestMS, o.OldestMS), cmp.Or(s.LastError, o.LastError)
}

// WebhookOff is the [Settings.WebhookURL] that disables webhooks and discards pending warnings.
const WebhookOff = "off"

const maxWebhookURL = 2048 // bytes

// CheckWebhookURL returns an [InvalidRequest] problem unless s is an HTTP URL or [WebhookOff]. The problem doesn't
// quote s, which may have a password.
func CheckWebhookURL(s string) error {
	var flaw string
	switch u, err := url.Parse(s); {
	case s == WebhookOff:
		return nil
	case s == "":
		flaw = "is empty"
	case len(s) > maxWebhookURL:
		flaw = "has more than " + strconv.Itoa(maxWebhookURL) + " bytes"
	case strings.ContainsFunc(s, func(r rune) bool { return r <= ' ' || r > '~' || r == '#' }):
		flaw = "has a space, a # or another character that must be percent-encoded"
	case err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "":
		flaw = "is not a valid http or https URL"
	default:
		if port, err := strconv.ParseUint(cmp.Or(u.Port(), "80"), 10, 16); err == nil && port > 0 {
			return nil
		}
		flaw = "has an invalid port"
	}
	return NewProblem(InvalidRequest, "webhook_url %s; use a URL such as https://example.com/hooks, or off", flaw)
}

// RedactWebhookURL hides the user, the password, the path and the query of a URL, any of which may be a secret.
func RedactWebhookURL(s string) string {
	const hidden = "xxxxx"
	u, err := url.Parse(s)
	if err != nil {
		return hidden
	}
	if u.User != nil {
		u.User = url.User(hidden)
	}
	if u.Host != "" && len(u.Path) > 1 {
		u.Path = "/" + hidden
	}
	if u.RawQuery != "" {
		u.RawQuery = hidden
	}
	return u.String()
}
