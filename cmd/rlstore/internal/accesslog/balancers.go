package accesslog

import (
	"bytes"
	"slices"
	"strings"
)

// splitWords fills words with the first words of a line, and returns those that it has found. A word in quotes may
// have spaces, and keeps its opening quote.
func splitWords(line []byte, words [][]byte) [][]byte {
	for i := range words {
		if line = bytes.TrimLeft(line, " "); len(line) == 0 {
			return words[:i]
		}
		if line[0] != '"' {
			words[i], line, _ = bytes.Cut(line, space)
			continue
		}
		end := closingQuote(line[1:]) + 1
		if end == 0 {
			return words[:i]
		}
		words[i], line = line[:end], line[end+1:]
	}
	return words
}

func isQuoted(word []byte) bool { return word[0] == '"' }

// isNumbers reports whether a word has only digits, signs and the separator.
func isNumbers(word []byte, separator byte) bool {
	return len(word) > 0 && !slices.ContainsFunc(word, func(b byte) bool {
		return (b < '0' || b > '9') && b != '-' && b != '+' && b != separator
	})
}

// withoutPort returns nil if there is no port. These logs don't put an IPv6 address in brackets.
func withoutPort(word []byte) []byte {
	if i := bytes.LastIndexByte(word, ':'); i > 0 && isNumbers(word[i+1:], '0') {
		return word[:i]
	}
	return nil
}

// pathOf returns the path in "GET /a?b=c HTTP/1.1" or "GET https://example.com:443/a?b=c HTTP/2.0".
func pathOf(request []byte) []byte {
	_, target, _ := bytes.Cut(request, space)
	target, _, _ = bytes.Cut(target, space)
	target, _, _ = bytes.Cut(target, []byte("?"))
	if _, rest, ok := bytes.Cut(target, []byte("://")); ok && target[0] != '/' {
		return rest[max(0, bytes.IndexByte(rest, '/')):]
	}
	return target
}

// haproxyFormat is what option httplog, httpslog and tcplog write, after any prefix from syslog.
//
//	192.0.2.7:516 [10/Oct/2026:13:55:36.418] web app/s1 0/0/0/2/2 404 283 - - ---- 1/1/0/0/0 0/0 {…} "GET / HTTP/1.1"
type haproxyFormat struct{}

func (haproxyFormat) String() string { return "in HAProxy's format" }

func (haproxyFormat) split(line []byte, visit func(name, value []byte)) bool {
	head, rest, _ := bytes.Cut(line, []byte(" ["))
	var buffer [4][]byte
	w := splitWords(rest, buffer[:])
	address := withoutPort(head[bytes.LastIndexByte(head, ' ')+1:])
	if address == nil || len(w) < 4 || !bytes.HasSuffix(w[0], []byte("]")) || !bytes.ContainsRune(w[2], '/') ||
		!isNumbers(w[3], '/') {
		return false
	}
	rest, request, _ := bytes.Cut(rest, []byte(` "`))
	visit(nameAddress, address)
	visit(namePath, pathOf(request))
	visit(nameTime, w[0][:len(w[0])-1])
	_, captured, _ := bytes.Cut(rest, []byte("{"))
	captured, _, _ = bytes.Cut(captured, []byte("}"))
	for header := range bytes.SplitSeq(captured, []byte("|")) {
		// The log doesn't name the headers. One with a port is more likely the Host.
		if endsInAddress(header) && !(bytes.Count(header, []byte(":")) == 1 && !bytes.ContainsRune(header, ',')) {
			visit(nameForwarded, header)
			break
		}
	}
	return true
}

// envoyFormat is the default of Envoy, and Istio's, which has more fields.
//
//	[2026-10-10T13:55:36.310Z] "GET / HTTP/2" 204 - 154 0 226 100 "192.0.2.7" "curl" "ID" "HOST" "10.0.2.1:80"
type envoyFormat struct{}

func (envoyFormat) String() string { return "in Envoy's format" }

func (envoyFormat) split(line []byte, visit func(name, value []byte)) bool {
	if len(line) == 0 || line[0] != '[' {
		return false
	}
	var buffer [22][]byte
	w := splitWords(line, buffer[:])
	if len(w) < 13 || !isTimestamp(w[0][1:]) || !isQuoted(w[1]) {
		return false
	}
	// X-Forwarded-For is the first quoted word after the sizes and durations.
	i := 8
	for i < len(w) && !(isQuoted(w[i]) && isNumbers(w[i-1], '0') && isNumbers(w[i-2], '0')) {
		i++
	}
	if i+4 >= len(w) {
		return false
	}
	address := w[i][1:]
	if peer := i + 8; string(address) == "-" && peer < len(w) { // only Istio logs it
		address = w[peer]
	}
	visit(nameAddress, address)
	visit(namePath, pathOf(w[1]))
	visit(nameTime, w[0])
	return true
}

// elbFormat covers AWS's application, classic and network load balancers. The last logs connections, not requests.
//
//	https 2026-10-10T13:55:36.186641Z app/lb/50dc 192.0.2.7:2817 10.0.0.1:80 0.0 0.1 0.0 200 200 0 57 "GET …" …
//	2026-10-10T13:55:36.945958Z lb 192.0.2.7:2817 10.0.0.1:80 0.0 0.1 0.0 200 200 0 29 "GET …" …
//	tls 2.0 2026-10-10T13:55:36 net/lb/c6e7 g3d4 192.0.2.7:5134 10.0.0.1:443 5 2 98 246 …
type elbFormat struct{}

func (elbFormat) String() string { return "in the format of AWS's load balancers" }

func (elbFormat) split(line []byte, visit func(name, value []byte)) bool {
	var buffer [22][]byte
	var address, request, at []byte
	switch w := splitWords(line, buffer[:]); {
	case len(w) < 12:
	case string(w[0]) == "tls" && isTimestamp(w[2]):
		address, at = w[5], w[2]
	case isTimestamp(w[0]) && isQuoted(w[11]) && isNumbers(w[4], '.'):
		address, request, at = w[2], w[11], w[0]
	case len(w) > 12 && isTimestamp(w[1]) && isQuoted(w[12]) && isNumbers(w[5], '.'):
		address, request, at = w[3], w[12], w[1]
		if len(w) > 21 && isTimestamp(w[21]) { // when the request came, not when the response left
			at = w[21]
		}
	}
	if address = withoutPort(address); address == nil {
		return false
	}
	visit(nameAddress, address)
	visit(namePath, pathOf(request))
	visit(nameTime, at)
	return true
}

// isClassicELB reports whether the time at the start of a line belongs to the request, and is no prefix.
func isClassicELB(line []byte) bool {
	var buffer [5][]byte
	w := splitWords(line, buffer[:])
	return len(w) == 5 && withoutPort(w[2]) != nil && isNumbers(w[4], '.')
}

// w3cFormat is CloudFront's standard log: a line that starts with "#Fields:" names the columns.
type w3cFormat struct{ columns [][]byte }

// newW3CFormat returns nil if line is not such a header.
func newW3CFormat(line []byte) *w3cFormat {
	names, ok := bytes.CutPrefix(line, []byte("#Fields:"))
	if !ok {
		return nil
	}
	return &w3cFormat{bytes.Fields([]byte(strings.Replace(string(names), "cs-uri-stem", "path", 1)))}
}

func (*w3cFormat) String() string { return "a row with the columns of #Fields" }

func (w *w3cFormat) split(line []byte, visit func(name, value []byte)) bool {
	separator := []byte("\t")
	if !bytes.Contains(line, separator) {
		separator = space
	}
	if bytes.Count(line, separator)+1 != len(w.columns) {
		return false
	}
	for _, name := range w.columns {
		var value []byte
		value, line, _ = bytes.Cut(line, separator)
		if string(name) == "x-forwarded-for" {
			value = bytes.ReplaceAll(value, []byte("%20"), space)
		}
		visit(name, value)
	}
	return true
}
