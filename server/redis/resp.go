package redis

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/pipeline/multibudget"
)

// Limits on the size of a command. They leave room for the source of a script.
const (
	maxWords        = 1024
	maxCommandBytes = 64 << 10
)

var errProtocol = errors.New("ERR Protocol error: send an array of at most 1024 bulk strings and 64 KiB")

// readCommand reads an array of bulk strings, or a line of words as typed into telnet.
func readCommand(r *bufio.Reader) ([]string, error) {
	first, err := r.Peek(1)
	if err != nil {
		return nil, err
	}
	if first[0] != '*' {
		line, err := r.ReadSlice('\n')
		return strings.Fields(string(line)), err
	}
	n, err := readLength(r, '*', maxWords)
	if err != nil {
		return nil, err
	}
	words, room := make([]string, n), maxCommandBytes
	for i := range words {
		size, err := readLength(r, '$', room)
		if err != nil {
			return nil, err
		}
		word := make([]byte, size+2)
		if _, err := io.ReadFull(r, word); err != nil {
			return nil, err
		}
		if string(word[size:]) != "\r\n" {
			return nil, errProtocol
		}
		words[i] = string(word[:size])
		room -= size
	}
	return words, nil
}

// readLength reads a line such as "*3" or "$5".
func readLength(r *bufio.Reader, prefix byte, limit int) (int, error) {
	line, err := r.ReadSlice('\n')
	if err != nil {
		return 0, err
	}
	n, err := strconv.Atoi(strings.TrimSuffix(string(line[1:]), "\r\n"))
	if line[0] != prefix || err != nil || n < 0 || n > limit {
		return 0, errProtocol
	}
	return n, nil
}

// A reply is one of these types, an error, an integer, a string or nil. A bool is sent as 1 or 0.
type (
	simpleString string
	array        []any
	pairs        []any // a map, as alternating keys and values
)

const replyOK = simpleString("OK")

var oneLine = strings.NewReplacer("\r", " ", "\n", " ")

// appendReply encodes a reply in RESP2 or RESP3.
func appendReply(b []byte, reply any, resp3 bool) []byte {
	var items []any
	switch v := reply.(type) {
	case nil:
		if resp3 {
			return append(b, "_\r\n"...)
		}
		return append(b, "$-1\r\n"...)
	case simpleString:
		return fmt.Appendf(b, "+%s\r\n", v)
	case error:
		return fmt.Appendf(b, "-%s\r\n", oneLine.Replace(errorText(v)))
	case string:
		return fmt.Appendf(b, "$%d\r\n%s\r\n", len(v), v)
	case bool:
		if v {
			return append(b, ":1\r\n"...)
		}
		return append(b, ":0\r\n"...)
	case array:
		b, items = fmt.Appendf(b, "*%d\r\n", len(v)), v
	case pairs:
		if !resp3 {
			return appendReply(b, array(v), false)
		}
		b = fmt.Appendf(b, "%%%d\r\n", len(v)/2)
		items = v
	default:
		return fmt.Appendf(b, ":%d\r\n", v)
	}
	for _, item := range items {
		b = appendReply(b, item, resp3)
	}
	return b
}

// errorText formats an error reply. Its first word tells clients whether to retry.
func errorText(err error) string {
	switch p, isProblem := errors.AsType[*api.Problem](err); {
	case !isProblem:
		return err.Error()
	case p.Code == api.Unauthorized && !adapter.BlamesEdge(p):
		return "NOAUTH Authentication required; use a valid rlstore access token as the password"
	case p.Outcome == api.Unknown:
		return fmt.Sprint("ERR ", api.OutcomeUnknown, " ", p.Detail)
	case p.Retryable:
		return fmt.Sprint("TRYAGAIN ", p.Code, " ", p.Detail)
	default:
		return fmt.Sprint("ERR ", p.Code, " ", multibudget.WithAdvice(p).Detail)
	}
}

// argParser parses numeric arguments. It keeps the last error, so callers need to check only once.
type argParser struct{ err error }

func (p *argParser) wholeNumber(name, text string) int64 {
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || n < 0 {
		p.err = api.NewProblem(api.InvalidRequest, "%s must be a non-negative whole number, not %.40q", name, text)
	}
	return n
}

// signedCost parses a cost that is negative for a refund.
func (p *argParser) signedCost(name, text string) int64 {
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		p.err = api.NewProblem(api.InvalidRequest, "%s must be a whole number, not %.40q", name, text)
	}
	return max(n, -api.MaxCost)
}

func (p *argParser) positiveNumber(name, text string) float64 {
	n, err := strconv.ParseFloat(text, 64)
	if err != nil || n <= 0 || math.IsNaN(n) || math.IsInf(n, 0) {
		p.err = api.NewProblem(api.InvalidRequest, "%s must be a number above 0, not %.40q", name, text)
	}
	return n
}
