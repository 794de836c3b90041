package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync"

	"github.com/rlstore/rlstore/client"
)

// deleteKeys empties Redis. Keys that expire would slow the next load.
func (s *redisStore) deleteKeys() error {
	c, err := s.conn()
	if err != nil {
		return err
	}
	defer s.free(c)
	c.command("FLUSHALL")
	_, _, err = c.flush().line()
	return err
}

// bucketScript is a token bucket that stores only the time when it is full again (GCRA). So Redis logs and replicates
// one command for a take, where a hash would need two in a transaction. ARGV is microseconds per token, burst and cost.
const bucketScript = `
local time = redis.call('TIME')
local now = time[1] * 1000000 + time[2]
local interval, burst, cost = tonumber(ARGV[1]), tonumber(ARGV[2]), tonumber(ARGV[3])
local full = math.max(now, tonumber(redis.call('GET', KEYS[1])) or 0)
local tokens = burst - (full - now) / interval
if tokens < cost then
  return {0, burst, tokens}
end
redis.call('SET', KEYS[1], full + cost * interval, 'PX', math.ceil(burst * interval / 1000))
return {1, burst, tokens - cost}
`

var (
	perSecondText = strconv.Itoa(perSecond)
	intervalText  = strconv.Itoa(1_000_000 / perSecond)
)

// redisStore makes takes with Redis, or with rlstore's Redis port. A batch is a pipeline.
type redisStore struct {
	addr       string
	sha        string // of bucketScript; "" for rlstore, which gets RL.TAKE
	increx     bool   // takes use INCREX instead of the script
	replicated bool   // each take or pipeline ends with WAIT 1
	security   security

	mu   sync.Mutex
	idle []*redisConn
	all  []*redisConn
}

// Close closes all connections. There must be no calls in progress.
func (s *redisStore) Close() {
	for _, c := range s.all {
		c.Close()
	}
}

func (s *redisStore) conn() (*redisConn, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := len(s.idle); n > 0 {
		c := s.idle[n-1]
		s.idle = s.idle[:n-1]
		return c, nil
	}
	c, err := s.security.dialRedis(s.addr)
	if err != nil {
		return nil, err
	}
	s.all = append(s.all, c)
	return c, nil
}

func (s *redisStore) free(c *redisConn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.idle = append(s.idle, c)
}

// Take implements [loadgen.Store].
func (s *redisStore) Take(
	_ context.Context, policy, key string, cost int64, _ ...client.TakeOption,
) (client.Decision, error) {
	var result [1]client.BatchResult
	err := s.pipeline([]client.Request{{Policy: policy, Key: key, Cost: cost}}, result[:])
	return result[0].Decision, err
}

// TakeBatch implements [loadgen.Store].
func (s *redisStore) TakeBatch(
	_ context.Context, requests []client.Request, _ ...client.BatchOption,
) ([]client.BatchResult, error) {
	results := make([]client.BatchResult, len(requests))
	return results, s.pipeline(requests, results)
}

const maxTakeWords = 9

// appendTake appends the words of a take's command.
func (s *redisStore) appendTake(words []string, policy, key, cost string) []string {
	switch {
	case s.increx:
		return appendINCREX(words, key, cost)
	case s.sha == "":
		return append(words, "RL.TAKE", policy, key, cost)
	}
	return append(words, "EVALSHA", s.sha, "1", key, intervalText, perSecondText, cost)
}

// pipeline sends all requests with one write, and fills in their results.
func (s *redisStore) pipeline(requests []client.Request, results []client.BatchResult) error {
	c, err := s.conn()
	if err != nil {
		return fmt.Errorf("%w: %w", client.ErrUnavailable, err)
	}
	words := make([]string, 0, maxTakeWords)
	for i := range requests {
		r := &requests[i]
		c.command(s.appendTake(words, r.Policy, r.Key, strconv.FormatInt(r.Cost, 10))...)
	}
	if s.replicated {
		c.command("WAIT", "1", "0")
	}
	c.flush()
	read := c.decision
	if s.increx {
		read = c.increxDecision
	}
	for i := range results {
		if results[i].Decision, err = read(); err != nil {
			return err
		}
	}
	if s.replicated {
		if _, err := c.number(':'); err != nil {
			return err
		}
	}
	s.free(c) // one that failed is out of step
	return nil
}

// redisConn is a connection with the protocol RESP2.
type redisConn struct {
	net.Conn
	in  *bufio.Reader
	out []byte
	err error // sticky
}

// command adds a command for flush.
func (c *redisConn) command(words ...string) {
	c.out = strconv.AppendInt(append(c.out, '*'), int64(len(words)), 10)
	for _, w := range words {
		c.out = strconv.AppendInt(append(c.out, "\r\n$"...), int64(len(w)), 10)
		c.out = append(append(c.out, "\r\n"...), w...)
	}
	c.out = append(c.out, "\r\n"...)
}

// flush sends the commands and waits for the first answer.
func (c *redisConn) flush() *redisConn {
	if c.err == nil {
		_, c.err = c.Write(c.out)
	}
	c.out = c.out[:0]
	return c
}

// line reads one line and returns its first byte and the rest, valid until the
// next read.
func (c *redisConn) line() (kind byte, rest []byte, err error) {
	if c.err != nil {
		return 0, nil, c.err
	}
	text, err := c.in.ReadSlice('\n')
	text = bytes.TrimRight(text, "\r\n")
	switch {
	case err != nil:
	case len(text) == 0:
		err = errors.New("redis: an empty line")
	case text[0] == '-':
		err = fmt.Errorf("redis: %s", text[1:])
	default:
		return text[0], text[1:], nil
	}
	c.err = err
	return 0, nil, err
}

// number reads a number, or the length of an array or a string.
func (c *redisConn) number(want byte) (int, error) {
	kind, rest, err := c.line()
	if err == nil && kind != want {
		err = fmt.Errorf("redis: got %q, want %q", kind, want)
	}
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(string(rest))
}

// bulk reads a string.
func (c *redisConn) bulk() (string, error) {
	if _, err := c.number('$'); err != nil {
		return "", err
	}
	text, err := c.in.ReadString('\n')
	return string(bytes.TrimRight([]byte(text), "\r\n")), err
}

// numbers reads an array of atLeast to 5 numbers.
func (c *redisConn) numbers(atLeast int) (v [5]int, err error) {
	n, err := c.number('*')
	if err == nil && (n < atLeast || n > len(v)) {
		err = fmt.Errorf("redis: the answer has %d parts", n)
	}
	for i := 0; i < n && err == nil; i++ {
		v[i], err = c.number(':')
	}
	return v, err
}

// decision reads the answer to a take: allowed, the limit, the tokens left, and perhaps more numbers.
func (c *redisConn) decision() (client.Decision, error) {
	v, err := c.numbers(3)
	var d client.Decision
	d.Allowed, d.Limit, d.Remaining = v[0] == 1, int64(v[1]), int64(v[2])
	return d, err
}
