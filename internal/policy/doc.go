// Package policy reads policy documents. It checks them, fills in defaults, and turns
// limits into the plain numbers that state machines use. It has no clock, network or state.
//
// # Documents
//
// A document is YAML or JSON. [Parse] reports all errors at once, each with its line and
// field. The result is normalized: every default is filled in, so equal policies are equal
// values.
//
// No field is silently ignored, except revision and time_zone_rules. The server sets both,
// so you can edit the response to a GET and PUT it back.
//
//	field              default           values
//	name               from the URL      [a-z0-9][a-z0-9._-]{0,63}, or two of them: ns/name
//	limits             required          1 to 16 limits
//	mode               strict            strict, leased, soft, auto
//	lease_ttl          5s                100ms to 1h; only with mode leased or auto
//	sync_interval      1s                10ms to 1m; only with mode soft
//	hot_keys           none              up to 64 keys; only with mode auto
//	on_unavailable     closed            closed, open, local
//	on_unavailable_for no limit          1s to 8784h; only with on_unavailable open or local
//	enforcement        enforce           enforce, shadow, off
//	time_zone          UTC               an IANA name such as Europe/Berlin; only with a
//	                                     fixed_window limit
//	headers            none              x-ratelimit
//	max_keys           no limit          1 to 2^31-1
//	pool               none              1 to 4 limits for all keys together
//	anonymous          none              limits, pool and max_keys for anonymous takes
//
//	of each limit      default           values
//	name               default, or       same as a policy name, without a namespace
//	                   limit-1, limit-2…
//	algorithm          token_bucket      token_bucket, fixed_window, sliding_window, concurrency
//	rate               required          1 to 2^53-1, and at most 10^9 per second
//	per                required          1ms to 8784h (366 days); fixed_window also takes month
//	                                     a fixed_window must divide a day, or be whole weeks
//	burst              same as rate      1 to 2^53-1; only with token_bucket
//	max                required          1 to 2^53-1; only with concurrency, which has no rate
//	                                     and per
//	unit               none              one word that says what a token is, such as microdollars
//	warn_at            never             1% to 100%; not with concurrency
//
// Policies with a concurrency limit or a pool must use mode strict and on_unavailable closed.
//
// YAML anchors, aliases, tags and merge keys are rejected, to keep policies easy to read.
package policy
